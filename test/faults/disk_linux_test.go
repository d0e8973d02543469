//go:build faults

package faults

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// loopDisks are ext4 file systems on loop devices. A power cut is simulated as in file system test suites: the file system is shut down
// without a flush, so unsynced writes are lost, and the next mount replays the journal. This covers every file of a node, whichever library
// wrote it, and needs no support from the program.
type loopDisks struct {
	dir string
}

const (
	diskBytes    = 1 << 30 // The image is a sparse file, so it takes little real space.
	mountOptions = "loop,noinit_itable,commit=600"

	// ioctlShutdown and shutdownNoFlush are EXT4_IOC_SHUTDOWN and EXT4_GOING_FLAGS_NOLOGFLUSH of the kernel.
	ioctlShutdown   = 0x8004587d
	shutdownNoFlush = 2
)

func newLoopDisks(dir string, nodes int) (Disks, error) {
	d := &loopDisks{dir: dir}
	for node := range nodes {
		if err := d.make(node); err != nil {
			return nil, errors.Join(err, d.Close())
		}
	}
	return d, nil
}

func (d *loopDisks) image(node int) string {
	return filepath.Join(d.dir, fmt.Sprintf("disk%d.img", node))
}

func (d *loopDisks) mountPoint(node int) string {
	return filepath.Join(d.dir, fmt.Sprintf("disk%d", node))
}
func (d *loopDisks) Dir(node int) string { return filepath.Join(d.mountPoint(node), "data") }
func (d *loopDisks) Kinds() []Kind       { return []Kind{Power} }
func (d *loopDisks) Describe() string {
	return "an ext4 file system for each node, whose power can be cut"
}

func (d *loopDisks) make(node int) error {
	if err := os.Mkdir(d.mountPoint(node), 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(d.image(node), nil, 0o600); err != nil {
		return err
	}
	if err := os.Truncate(d.image(node), diskBytes); err != nil {
		return err
	}
	if err := run("mkfs.ext4", "-q", "-F", "-E", "lazy_itable_init=1,lazy_journal_init=1,nodiscard", d.image(node)); err != nil {
		return err
	}
	return d.mount(node)
}

func (d *loopDisks) mount(node int) error {
	return run("mount", "-t", "ext4", "-o", mountOptions, d.image(node), d.mountPoint(node))
}

// Cut implements Disks.
func (d *loopDisks) Cut(node int) error {
	f, err := os.Open(d.mountPoint(node))
	if err != nil {
		return fmt.Errorf("cut the power of node %d: %w", node, err)
	}
	flags := uint32(shutdownNoFlush)
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), ioctlShutdown, uintptr(unsafe.Pointer(&flags)))
	if errno != 0 {
		err = fmt.Errorf("cut the power of node %d: %w", node, errno)
	}
	return errors.Join(err, f.Close())
}

// Restore implements Disks.
func (d *loopDisks) Restore(node int) error {
	if err := d.unmount(node); err != nil {
		return err
	}
	return d.mount(node)
}

// unmount unmounts a node's disk, waiting if the files of the exited process are still open.
func (d *loopDisks) unmount(node int) error {
	const attempts = 1500
	for i := 0; ; i++ {
		err := unix.Unmount(d.mountPoint(node), 0)
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, unix.EBUSY) || i == attempts:
			return fmt.Errorf("unmount the disk of node %d: %w", node, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// Close implements Disks. It skips the disks that were never mounted.
func (d *loopDisks) Close() error {
	mounted, err := filepath.Glob(filepath.Join(d.dir, "disk*.img"))
	failed := []error{err}
	for _, image := range mounted {
		var node int
		if _, err := fmt.Sscanf(filepath.Base(image), "disk%d.img", &node); err != nil {
			continue
		}
		if err := d.unmount(node); !errors.Is(err, unix.EINVAL) {
			failed = append(failed, err)
		}
		failed = append(failed, os.Remove(image))
	}
	return errors.Join(failed...)
}

// run runs an external program and waits for it to exit.
func run(program string, args ...string) error {
	var said bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr = &said, &said
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, lastLine(said.Bytes()))
	}
	return nil
}
