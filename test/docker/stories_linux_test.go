//go:build long

package docker_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/composelab"
	"github.com/revokd/revokd/test/internal/harness"
)

// withAndWithoutKey runs a story on two projects in turn, because they have the same name and network.
func withAndWithoutKey(t *testing.T, story func(*composelab.Project)) {
	harness.WithAndWithoutKey(t, func(t *testing.T, keyless bool) {
		c := composelab.NewProject(t, newDockerEngine)
		c.Keyless = keyless
		story(c)
	})
}

// The cluster loses no revocation when containers are paused, killed, disconnected or replaced.
func TestCompose(t *testing.T) { withAndWithoutKey(t, composelab.ClusterStory) }

// The commands at the top of docker-compose.yml work with a trial token and with the keys of an application.
func TestComposeOwnTokens(t *testing.T) { withAndWithoutKey(t, composelab.OwnTokensStory) }

// The volumes of a cluster with certificates keep their revocations under today's compose file.
func TestComposeUpgrade(t *testing.T) { composelab.UpgradeStories(t, newDockerEngine) }

// An application in another container can use a single node, as the manual describes.
func TestComposeBesideApplication(t *testing.T) { withAndWithoutKey(t, composelab.ApplicationStory) }
