//go:build long && nightly

package kustomize_test

import (
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/kubelab"
)

// TestNightlyKubernetesMigration moves a cluster from certificates to the secret, while an application works.
func TestNightlyKubernetesMigration(t *testing.T) {
	k := installWithCertificates(t)
	k.Sh(k.overlayBlock("From certificates to the secret", 0))
	for step, edit := range []string{`/step 1$/s/# - /- /`, `/step 2$/d`, `/step 3$/d`} {
		k.Sh("sed -i '" + edit + "' kustomization.yaml")
		k.Sh(k.Block("Rolling updates", 0))
		if step == 0 {
			k.Sh("kubectl apply -k sidecar")
			k.StartApp("app", harness.ShopSecret)
		}
		k.expectURL("sidecar/revokd.url")
		k.CheckApps(edit)
	}

	generation := k.Field("statefulset revokd", "{.metadata.generation}")
	k.Sh("kubectl apply -k secret")
	if k.Field("statefulset revokd", "{.metadata.generation}") != generation {
		t.Error("the last step of the migration restarts the nodes")
	}
	k.BackUp("nightly")
	k.Prints(kubelab.InNode(0)+"voters", "list 1: revokd-0, revokd-1, revokd-2")
}
