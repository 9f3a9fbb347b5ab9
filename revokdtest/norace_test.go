//go:build !race

package revokdtest_test

const raceEnabled = false
