//go:build long

package docker_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/composelab"
)

// The cluster loses no revocation when containers are paused, killed, disconnected or replaced.
func TestCompose(t *testing.T) { composelab.ClusterStory(composelab.NewProject(t, newDockerEngine)) }

// The commands at the top of docker-compose.yml work with a trial token and with the keys of an application.
func TestComposeOwnTokens(t *testing.T) {
	composelab.OwnTokensStory(composelab.NewProject(t, newDockerEngine))
}

// The volumes of release 0.4 keep their revocations under both of today's compose files.
func TestComposeUpgrade(t *testing.T) {
	composelab.UpgradeStory(composelab.NewProject(t, newDockerEngine))
}

// An application in another container can use a single node, as the manual describes.
func TestComposeBesideApplication(t *testing.T) {
	composelab.ApplicationStory(t, composelab.NewProject(t, newDockerEngine))
}
