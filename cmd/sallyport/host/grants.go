package host

import (
	"bufio"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// systemPaths are the patterns of what every confined process may read. /etc is not among them, because it holds the secrets of other
// programs. In /proc, Landlock itself withholds the environment, the memory and the open files of processes outside the sandbox.
const systemPaths = `/usr /bin /sbin /lib /lib32 /lib64 /nix/store /proc /dev/random /dev/urandom /var/cache/fontconfig
	/sys/devices/system/cpu /sys/fs/cgroup /sys/kernel/mm
	/etc/ld.so.* /etc/ld-musl-* /etc/alternatives /etc/passwd /etc/group /etc/localtime /etc/timezone /etc/os-release /etc/debian_version
	/etc/resolv.conf /etc/hosts /etc/host.conf /etc/nsswitch.conf /etc/gai.conf /etc/services /etc/protocols /etc/mime.types
	/etc/ssl/certs /etc/ssl/cert.pem /etc/ssl/openssl.cnf /etc/ca-certificates /etc/crypto-policies
	/etc/pki/ca-trust /etc/pki/tls/certs /etc/pki/tls/openssl.cnf
	/etc/fonts /etc/gitconfig /etc/chromium* /etc/python3* /etc/java*`

// grants are the paths that a confined process may use, each with everything below it. They contain no symbolic links.
type grants struct {
	Read  []string `json:"read"` // includes executing
	Write []string `json:"write"`
	List  []string `json:"list"` // only the names of the files
}

// hiddenPaths are the files and directories that no grant may include.
type hiddenPaths []string

// resolve returns the absolute path without symbolic links, or "" if the path does not exist.
func resolve(path string) string {
	path, err := filepath.Abs(path)
	if err == nil {
		path, _ = filepath.EvalSymlinks(path)
	}
	return path
}

func isWithin(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/")
}

// resolveAll resolves the paths that exist.
func resolveAll(paths []string) (resolved []string) {
	for _, path := range paths {
		if path = resolve(path); path != "" {
			resolved = append(resolved, path)
		}
	}
	return resolved
}

// resolved follows the links as they are now, because a renewed key may be in a new place.
func (h hiddenPaths) resolved() hiddenPaths { return resolveAll(h) }

// below returns the hidden paths that a grant of dir would include.
func (h hiddenPaths) below(dir string) hiddenPaths {
	return slices.DeleteFunc(slices.Clone(h), func(path string) bool { return !isWithin(path, dir) })
}

// resolveTrusted is like resolve, but also returns "" if a link on the way is in one of the writable directories. A process could have
// made that link, to choose what the next process is granted.
func resolveTrusted(path string, writable []string) string {
	const maxLinks = 40
	rest, err := filepath.Abs(path)
	if err != nil {
		return ""
	}
	resolved := "/"
	for links := 0; rest != ""; {
		var name string
		name, rest, _ = strings.Cut(rest, "/")
		next := filepath.Join(resolved, name)
		target, err := os.Readlink(next)
		if errors.Is(err, syscall.EINVAL) { // not a link
			resolved = next
			continue
		}
		if links++; err != nil || links > maxLinks || slices.ContainsFunc(writable, func(dir string) bool { return isWithin(resolved, dir) }) {
			return ""
		}
		if rest = target + "/" + rest; filepath.IsAbs(target) {
			resolved = "/"
		}
	}
	return resolved
}

// grant returns the grants for the system's paths and the given ones, without the hidden paths. changeable are the paths that any server
// can write to.
func (h hiddenPaths) grant(read, write, changeable []string) *grants {
	for pattern := range strings.FieldsSeq(systemPaths) {
		matches, _ := filepath.Glob(pattern) // the patterns are valid
		read = slices.Concat(read, matches)
	}
	g, hidden := &grants{Write: []string{"/dev/null", "/dev/zero", "/dev/full"}}, h.resolved()
	writable := slices.Clone(hidden) // these include the callers' own directories
	// Parents come first, because a link in one of them may have replaced another of these paths.
	for _, path := range slices.Sorted(slices.Values(changeable)) {
		if path = resolveTrusted(path, writable); path != "" {
			writable = append(writable, path)
		}
	}
	for _, path := range read {
		g.Read = append(g.Read, hidden.subtract(resolveTrusted(path, writable), g)...)
	}
	for _, path := range write {
		g.Write = append(g.Write, hidden.subtract(resolveTrusted(path, writable), g)...)
	}
	return g
}

// subtract returns the paths that cover path without the hidden ones. Landlock can only allow, so a parent of a hidden path is replaced by
// its other entries. That parent is added to g.List, unless this would show the names in a hidden directory.
func (h hiddenPaths) subtract(path string, g *grants) (paths []string) {
	if path == "" || slices.ContainsFunc(h, func(hidden string) bool { return isWithin(path, hidden) }) {
		return nil
	}
	below := h.below(path)
	if len(below) == 0 {
		return []string{path}
	}
	if !slices.ContainsFunc(below, isDir) {
		g.List = append(g.List, path)
	}
	entries, _ := os.ReadDir(path) // nothing is granted in a directory that the host cannot read
	for _, entry := range entries {
		if entry.Type()&os.ModeSymlink == 0 {
			paths = append(paths, below.subtract(filepath.Join(path, entry.Name()), g)...)
		}
	}
	return paths
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// programPaths returns what a program needs if it is installed outside the system's paths, as by nvm, pipx or a virtual environment: the
// program, its interpreter, the programs on the search path, and the libraries of all those.
func programPaths(program, searchPath string) (paths []string) {
	bins := filepath.SplitList(searchPath)
	for _, file := range []string{program, interpreterOf(program)} {
		if file == "" {
			continue
		}
		target := resolve(file)
		paths = append(paths, file)
		if prefix, _, ok := strings.Cut(target, "/node_modules/"); ok {
			paths = append(paths, prefix+"/node_modules")
		}
		bins = append(bins, filepath.Dir(file), filepath.Dir(target))
	}
	for _, dir := range bins {
		// A directory with another name may hold data.
		switch prefix := filepath.Dir(filepath.Clean(dir)); {
		case !filepath.IsAbs(dir):
		case filepath.Base(dir) == "bin":
			paths = append(paths, dir, filepath.Join(prefix, "lib"), filepath.Join(prefix, "pyvenv.cfg"))
			// Conda's OpenSSL reads these below the prefix, and its Node.js exits if that is denied.
			paths = append(paths, filepath.Join(prefix, "ssl", "openssl.cnf"), filepath.Join(prefix, "ssl", "cert.pem"))
		case filepath.Base(dir) == "shims" && isDir(filepath.Join(prefix, "versions")): // pyenv, rbenv or nodenv
			paths = append(paths, prefix)
		}
	}
	return paths
}

// interpreterOf returns the program that a script's first line names, or "".
func interpreterOf(script string) string {
	f, err := os.Open(script)
	if err != nil {
		return ""
	}
	defer f.Close()
	first, _ := bufio.NewReader(f).ReadSlice('\n')
	line, isScript := strings.CutPrefix(string(first), "#!")
	for _, word := range strings.Fields(line) {
		if isScript && filepath.Base(word) != "env" && !strings.HasPrefix(word, "-") {
			path, _ := exec.LookPath(word)
			return path
		}
	}
	return ""
}
