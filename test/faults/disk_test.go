//go:build faults

package faults

import (
	"fmt"
	"os"
	"path/filepath"
)

// Disks provides a disk for each node's data directory.
type Disks interface {
	// Dir returns a node's data directory.
	Dir(node int) string
	// Cut simulates a power loss on a node's disk, which drops unsynced writes. The node's process must be stopped first, and Restore must be
	// called once it has exited.
	Cut(node int) error
	Restore(node int) error
	// Kinds returns the disk faults that this implementation can inject.
	Kinds() []Kind
	Describe() string
	Close() error
}

// newDisks makes a disk for each node below dir, or plain folders if loop devices are not available.
func newDisks(dir string, nodes int) (Disks, error) {
	if insideNamespaces() {
		disks, err := newLoopDisks(dir, nodes)
		if err == nil {
			return disks, nil
		}
		reportUntested("power loss: %v", err)
		return folders{dir, fmt.Sprintf("folders, without loss of power (%v)", err)}, nil
	}
	return folders{dir, "folders, without loss of power"}, nil
}

// folders are plain directories, which cannot simulate a power loss.
type folders struct{ dir, what string }

func (f folders) Dir(node int) string { return filepath.Join(f.dir, fmt.Sprintf("node%d", node)) }
func (f folders) Cut(int) error       { return os.ErrInvalid }
func (f folders) Restore(int) error   { return os.ErrInvalid }
func (f folders) Kinds() []Kind       { return nil }
func (f folders) Describe() string    { return f.what }
func (f folders) Close() error        { return nil }
