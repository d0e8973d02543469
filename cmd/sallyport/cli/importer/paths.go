package importer

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	windowsPath = regexp.MustCompile(`(?i)(^|[\s="',;]|:///?)([a-z]:([\\/]|$)|\\\\\w|/mnt/[a-z]/)|^[\w.-]+(\\[\w .-]+)+\.\w{1,4}$`)
	// explicitPath matches the paths that begin with a dot, a tilde or one of the host's placeholders.
	explicitPath = regexp.MustCompile(`^(~|\.\.?|\{(home|tmp|work)\})([/\\]|$)`)
	ownPath      = regexp.MustCompile(`^\{(home|tmp|work)\}`)
	laptopPath   = regexp.MustCompile(`(^|[\s="',;:])(/(Users|home|Applications|Volumes)|~)/`)
	fileURL      = regexp.MustCompile(`^(file://|sqlite:///)(.*)$`)
	fileName     = regexp.MustCompile(`^[\w./ -]+\.([cm]?[jt]s|py|sh|rb|php|jar|dll|csproj|jsonl?|ya?ml|toml|env|db|sqlite3?|pem)$|^\.env`)
	scriptName   = regexp.MustCompile(`\.([cm]?[jt]s|py|sh|rb|php|jar|dll|csproj)$`)
	pathName     = regexp.MustCompile(`(?i)(^|[_-])(dir|directory|folder|root|path|file|cwd)$|^--repository$`)
	programFlag  = regexp.MustCompile(`(?i)executable[_-]?path$`)
	// routeName matches the names of variables and flags whose value is the path of a URL.
	routeName = regexp.MustCompile(`(?i)(endpoint|route|url|uri|api|http|mcp)([_-](path|prefix))?$`)
)

// readValue checks the value of a variable or an argument, and grants the paths in it. name is the variable or flag, if there is one.
func (c *conversion) readValue(what, name, value string) (converted string, isPath bool, err error) {
	file := value
	if match := fileURL.FindStringSubmatch(value); match != nil {
		file, name = match[2], "file"
	}
	switch {
	case ownPath.MatchString(file):
		return value, !couldBeSecret(value), nil
	case value == "/tmp" && c.options.Host.Isolation:
		c.note(what + " becomes the caller's own temporary directory")
		return "{tmp}", true, nil
	case windowsPath.MatchString(value):
		return "", false, staysLocal(what + " is a path on Windows")
	case name == "PATH" || name == "PYTHONPATH" || name == "NODE_PATH":
		for dir := range strings.SplitSeq(value, ":") {
			if err := c.takePath(what, dir, false); err != nil && name != "PATH" {
				return "", false, err
			}
		}
		return value, true, nil
	case namesFile(name, file):
		return value, true, c.takePath(what, file, scriptName.MatchString(file) || programFlag.MatchString(name))
	case laptopPath.MatchString(value):
		return "", false, staysLocal(what + " contains a path on the user's machine")
	}
	return value, false, c.checkAddress(what, name, value)
}

// namesFile guesses whether a value is a path. name is the variable or flag, if there is one.
func namesFile(name, value string) bool {
	switch {
	case fileName.MatchString(value), explicitPath.MatchString(value):
		return true
	case !path.IsAbs(value):
		return pathName.MatchString(name) && !routeName.MatchString(name) && plainWords.MatchString(value) && !isPlainValue(value)
	case laptopPath.MatchString(value):
		return true
	case routeName.MatchString(name):
		return false
	}
	// A key in Base64 can begin with a slash.
	return exists(value) || pathName.MatchString(name) || (!secretName.MatchString(name) && !couldBeSecret(value))
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

// contains reports whether dir is name or one of its parents. It follows links, as the host's confinement does.
func contains(dir, name string) bool {
	relative, err := filepath.Rel(resolve(dir), resolve(name))
	return name != "" && dir != "" && err == nil && filepath.IsLocal(relative)
}

func resolve(name string) string {
	if resolved, err := filepath.EvalSymlinks(name); err == nil {
		return resolved
	} else if parent := filepath.Dir(name); parent != name {
		return filepath.Join(resolve(parent), filepath.Base(name))
	}
	return name
}

// sharedPath returns the absolute form of a path, if the host can have it too. Its errors do not quote the path, which may be a secret.
func (c *conversion) sharedPath(what, name string) (string, error) {
	if !path.IsAbs(name) && !strings.HasPrefix(name, "~") && !windowsPath.MatchString(name) && c.server.Dir != "" {
		name = path.Join(c.server.Dir, name)
	}
	switch home := c.options.Home; {
	case windowsPath.MatchString(name):
		return "", staysLocal(what + " is a path on Windows")
	case strings.HasPrefix(name, "~"), path.IsAbs(name) && home != "/" && contains(home, name):
		return "", staysLocal(what + " is a path in the user's home directory")
	case !path.IsAbs(name):
		return "", staysLocal(what + " is a path relative to the directory in which the client starts it")
	case !exists(name):
		return "", staysLocal(what + " is a path that does not exist on this machine")
	}
	return path.Clean(name), nil
}

func (c *conversion) isSharedPathList(list string) bool {
	return !slices.ContainsFunc(strings.Split(list, ":"), func(dir string) bool {
		return !path.IsAbs(dir) || laptopPath.MatchString(dir) || (c.options.Home != "/" && contains(c.options.Home, dir))
	})
}

// isGrantable reports whether a server may be given a path. A grant covers all that is below it.
func (c *conversion) isGrantable(name string) bool {
	return !contains("/proc", name) && !slices.ContainsFunc(
		[]string{c.options.Home, c.options.Host.File, "/proc", "/tmp", "/etc/sallyport", "/var/lib/sallyport-host"},
		func(private string) bool { return contains(name, private) },
	)
}

// takePath grants the server a path, and notes that the host needs it. Code is granted with its project, which has its dependencies.
func (c *conversion) takePath(what, name string, isCode bool) error {
	name, err := c.sharedPath(what, name)
	if err != nil {
		return err
	}
	note := name + " must exist on the host's machine too"
	switch {
	case !c.options.Host.Isolation:
	case !c.isGrantable(name):
		return staysLocal(what + " is a directory that contains the host's own files, or those of users")
	case isCode:
		c.hasCodeInDir = c.hasCodeInDir || contains(c.server.Dir, name)
		addPath(&c.server.Read, c.codeDir(name))
		addPath(&c.server.Read, c.codeDir(resolve(name)))
	case c.runs(filesystemServer) && !isProject(name):
		addPath(&c.server.Write, name)
		note += ", and all callers can change it"
	default:
		addPath(&c.server.Read, name)
		note += ", and all callers can read it; list it in write if the server must change it"
	}
	c.note(note)
	return nil
}

func addPath(granted *[]string, name string) {
	if !slices.ContainsFunc(*granted, func(dir string) bool { return contains(dir, name) }) {
		*granted = append(*granted, name)
	}
}

// codeDir returns what a script or program needs to run: its project, or else its directory, or else only itself.
func (c *conversion) codeDir(file string) string {
	dir := path.Dir(file)
	if before, _, ok := strings.Cut(file, "/node_modules/"); ok {
		return before + "/node_modules"
	}
	for _, candidate := range []string{dir, path.Dir(dir), path.Dir(path.Dir(dir))} {
		if isProject(candidate) && c.isGrantable(candidate) {
			return candidate
		}
	}
	if c.isGrantable(dir) {
		return dir
	}
	return file
}

func isProject(dir string) bool {
	return slices.ContainsFunc([]string{"package.json", "node_modules", "pyproject.toml", "pyvenv.cfg", "requirements.txt", "deno.json"},
		func(marker string) bool { return exists(path.Join(dir, marker)) })
}

func (c *conversion) readDir() error {
	const what = "its cwd"
	dir, err := c.expandWord(what, c.dir)
	if err != nil || dir == "" {
		return err
	}
	c.server.Dir, err = c.sharedPath(what, dir)
	if err == nil && c.options.Host.Isolation && !c.isGrantable(dir) {
		return staysLocal(what + " is a directory that contains the host's own files, or those of users")
	}
	return err
}

// grantDir lets the server write to its cwd, unless one caller could then change the code that runs for the others.
func (c *conversion) grantDir() {
	switch dir := c.server.Dir; {
	case dir == "":
	case c.options.Host.Isolation && (c.hasCodeInDir || isProject(dir)):
		c.note("all callers work in " + dir + ", which must exist on the host's machine too, and is read-only because it holds code")
	case c.options.Host.Isolation:
		addPath(&c.server.Write, dir)
		fallthrough
	default:
		c.note("all callers work in " + dir + ", which must exist on the host's machine too, and see each other's files there")
	}
}
