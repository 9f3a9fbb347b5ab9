package platform

import (
	"maps"
	"testing"
)

func TestParseMounts(t *testing.T) {
	got := parseMounts(`21 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
30 21 8:1 /srv/first /etc/my\040key rw - ext4 /dev/sda1 rw
31 30 8:1 /srv/a\134b//deleted /etc/my\040key rw - ext4 /dev/sda1 rw
cut short
`)
	if want := map[string]string{"/": "/", "/etc/my key": `/srv/a\b//deleted`}; !maps.Equal(got, want) {
		t.Errorf("parseMounts() = %q, want %q", got, want)
	}
}
