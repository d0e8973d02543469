package main

import (
	"archive/tar"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
)

const containerVariable = "DIST_TEST_CONTAINER"

type container struct {
	Root root
	Env  []string
}

func (c container) command(args ...string) *exec.Cmd {
	return c.Root.command(user{imageUser, imageUser}, c.Env, args...)
}

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "podman" {
		m.Run()
	} else if err := podmanExec(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

// podmanExec simulates the `podman exec` command of the installation guide, so that the test needs no container engine.
func podmanExec(args []string) error {
	known := strings.Fields("exec -i -e SALLYPORT_TOKEN sallyport sallyport")
	if len(args) < len(known) || !slices.Equal(args[:len(known)], known) {
		return fmt.Errorf("the test knows podman %s, not %s: change the test with the manual", known, args)
	}
	var c container
	if err := json.Unmarshal([]byte(os.Getenv(containerVariable)), &c); err != nil {
		return err
	}
	c.Env = append(c.Env, "SALLYPORT_TOKEN="+os.Getenv("SALLYPORT_TOKEN"))
	cmd := c.command(append([]string{binaryPath}, args[len(known):]...)...)
	cmd.Stdin = os.Stdin
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	return cmd.Run()
}

func TestContainerImageRunsAsNonRoot(t *testing.T) {
	if !isolated(t) {
		return
	}
	pattern, script := takeLine(t, manual(t, "From the image"), "podman load -i ")
	name, image, files := openImage(t, built(t, pattern), runtime.GOARCH)
	config := image.Config
	if owner := files["var/lib/sallyport"].Sys.(*tar.Header).Uid; config.User != "65532:65532" || owner != 65532 {
		t.Fatalf("the image runs as %s and its data directory belongs to %d, want 65532", config.User, owner)
	}
	// The test sets HOME itself. A real container runtime would take it from the image's /etc/passwd.
	c := container{newRoot(t), append(config.Env, "HOME="+dataDir)}
	c.Root.unpack(t, files)
	if !x509.NewCertPool().AppendCertsFromPEM(read(t, c.Root.path("/etc/ssl/certs/ca-certificates.crt"))) {
		t.Error("the image has no CA certificates")
	}
	start := func(args []string) (func(), error) {
		return startNode(t, c.command(slices.Concat(config.Entrypoint, args)...))
	}

	t.Log("an empty volume does not become a new cluster")
	_, err := start(config.Cmd)
	wantText(t, fmt.Sprint(err), "--bootstrap")

	repository, _, _ := strings.Cut(name, ":")
	args, function := takeLine(t, script, repository+":$VERSION")
	stop, err := start(strings.Fields(args))
	check(t, err)

	bin := t.TempDir()
	self, err := os.Executable()
	check(t, err)
	check(t, os.Symlink(self, filepath.Join(bin, "podman")))
	state, err := json.Marshal(c)
	check(t, err)
	shell := func(script string) string {
		cmd := exec.Command("sh", "-ec", function+script)
		cmd.Env = append(os.Environ(), "PATH="+bin, "SALLYPORT_TOKEN=", containerVariable+"="+string(state))
		return run(t, cmd)
	}
	firstCall(t, shell)
	stop()

	t.Log("the default arguments start the same node again")
	stop, err = start(config.Cmd)
	check(t, err)
	wantText(t, shell("sallyport get agents"), "MyAgent")
	stop()
}
