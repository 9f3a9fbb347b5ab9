package console_test

import "testing"

// The console says beforehand which blocks also log out. A block without a last day has no end.
func TestConsoleBlocksForATheft(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant)
	stolen := d.login(nil)

	preview := d.admin.Press(d.admin.LookUpUser("issuer", issuerA), "Block the user", "until", "")
	d.admin.Reads(preview, "Block the user?", "stolen credential", "also logs out all devices", "The block has no end.")
	d.admin.Press(preview, "Block the user", "reason", "6")

	d.admin.Perform(d.admin.LookUpUser("issuer", issuerA), "Lift the block")
	if d.isActive(stolen) {
		t.Error("a token from before the block is active after it, want it revoked")
	}
}
