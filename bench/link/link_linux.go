package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Isolate runs this program again with args, in new user and network namespaces.
func Isolate(ctx context.Context, args []string, out io.Writer) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, self, args...)
	cmd.Env = append(os.Environ(), isolatedVariable+"=1")
	cmd.Stdout = out
	cmd.Stderr = os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("create a network namespace, which needs unprivileged user namespaces or root: %w", err)
	}
	return cmd.Wait()
}

// Open creates the link, with the given delay in each direction, and brings up the namespace's loopback device.
func Open(delay time.Duration) (*Link, error) {
	if addresses, err := net.InterfaceAddrs(); err != nil || len(addresses) > 0 {
		return nil, errors.New("the link needs a new network namespace, which has no addresses: unset " + isolatedVariable)
	}
	tun, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	if err := configure(tun); err != nil {
		return nil, errors.Join(fmt.Errorf("configure the TUN device: %w", err), unix.Close(tun))
	}
	l := &Link{device: os.NewFile(uintptr(tun), "tun")}
	l.SetDelay(delay)
	go l.reflect()
	return l, nil
}

func configure(tun int) error {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(socket)
	ioctl := func(fd int, request uint, device string, set func(*unix.Ifreq)) error {
		r, err := unix.NewIfreq(device)
		if err != nil {
			return err
		}
		set(r)
		return unix.IoctlIfreq(fd, request, r)
	}
	flags := func(bits uint16) func(*unix.Ifreq) { return func(r *unix.Ifreq) { r.SetUint16(bits) } }
	address := func(text string) func(*unix.Ifreq) {
		return func(r *unix.Ifreq) { _ = r.SetInet4Addr(net.ParseIP(text).To4()) } // SetInet4Addr fails only if the address is not 4 bytes long
	}
	const device = "slow"
	return cmp.Or(
		ioctl(tun, unix.TUNSETIFF, device, flags(unix.IFF_TUN|unix.IFF_NO_PI)),
		ioctl(socket, unix.SIOCSIFADDR, device, address("10.9.0.1")),
		ioctl(socket, unix.SIOCSIFDSTADDR, device, address(FarAddress)),
		ioctl(socket, unix.SIOCSIFFLAGS, device, flags(unix.IFF_UP)),
		ioctl(socket, unix.SIOCSIFFLAGS, "lo", flags(unix.IFF_UP)),
	)
}
