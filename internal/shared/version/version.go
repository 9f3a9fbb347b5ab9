// Package version has the version of revokd.
package version

// number is the release that this source is, or will be. It is written here because a source archive has no tags.
// .ci/version reads this line, and TestVersions in test/docs checks that the libraries have the same version.
const number = "0.11.0"

// Module returns the version of this module in the form of its Git tag, with a leading "v".
func Module() string { return "v" + number }
