package main

import (
	"bytes"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
)

const mainPackage = "./cmd/sallyport"

// program is Sallyport, compiled for one platform.
type program struct {
	platform
	path     string
	binary   []byte
	licenses []byte
}

func (r release) compile(target platform) (p program, err error) {
	log.Print("compiling for ", target)
	p = program{platform: target, path: filepath.Join(r.work, target.os+"_"+target.arch, "sallyport")}
	// -w without -s: govulncheck needs the symbol table. The VCS stamp would change with any untracked file.
	if _, err = r.runGo(target, "build", "-buildvcs=false", "-ldflags", "-w "+r.ldflags, "-o", p.path, mainPackage); err != nil {
		return p, err
	}
	p.binary, err = os.ReadFile(p.path)
	if err != nil {
		return p, err
	}
	p.licenses, err = r.licenses(target)
	return p, err
}

// runGo runs the go command for a target platform. It overrides environment settings that would change the binary or require a newer CPU.
func (r release) runGo(target platform, args ...string) ([]byte, error) {
	cmd := exec.Command("go", args...)
	cmd.Dir = r.source
	cmd.Env = append(cmd.Environ(),
		"GOOS="+target.os, "GOARCH="+target.arch, "CGO_ENABLED=0", "GOAMD64=v1", "GOARM64=v8.0", "GOWORK=off",
		"GOFLAGS=-trimpath -gcflags=all=-dwarf=false") // as in the Makefile, to share its build cache
	return output(cmd)
}

func output(cmd *exec.Cmd) ([]byte, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return out, nil
}
