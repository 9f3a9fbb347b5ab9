//go:build long

package docker_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/composelab"
)

func TestCompose(t *testing.T) { composelab.ClusterStory(composelab.NewProject(t, newDockerEngine)) }

func TestComposeOwnTokens(t *testing.T) {
	composelab.OwnTokensStory(composelab.NewProject(t, newDockerEngine))
}

func TestComposeUpgrade(t *testing.T) {
	composelab.UpgradeStory(composelab.NewProject(t, newDockerEngine))
}

func TestComposeBesideApplication(t *testing.T) {
	composelab.ApplicationStory(t, composelab.NewProject(t, newDockerEngine))
}
