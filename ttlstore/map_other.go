//go:build !linux

package ttlstore

import "errors"

const canMmap = false

func mapMemory(int) (whole, use []byte, err error) { return nil, nil, errors.ErrUnsupported }

func preferHugePages([]byte) {}

func unmapMemory([]byte) error { return nil }

func dropPages([]uint64) {}
