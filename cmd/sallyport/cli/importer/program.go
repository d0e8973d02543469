package importer

import (
	"errors"
	"regexp"
	"slices"
	"strings"
)

// programName is the name of the sallyport binary and of its entry in a client's configuration.
const programName = "sallyport"

const reasonStdio = "the server is a program that the client runs on this machine; --host URL imports it for sallyport host"

// localProgram returns the reason why a command entry cannot be imported. It returns "" for mcp-remote, which wraps a remote server.
func (s *spec) localProgram() string {
	switch words := s.words(); {
	case s.builtIn():
		return "the server is built into the client"
	case len(words) > 0 && baseName(words[0]) == programName:
		return "the server already goes through Sallyport"
	case s.remoteArgs() != nil:
		return ""
	}
	return reasonStdio
}

// words returns the command as separate words. Some clients accept a whole command line as the program or as one argument.
func (s *spec) words() (all []string) {
	for i, word := range s.command {
		if program := split(word); len(program) > 1 &&
			((i == 0 && slices.Contains(launcherWords, baseName(program[0]))) || startsRemote(program)) {
			all = append(all, program...)
		} else {
			all = append(all, word)
		}
	}
	return all
}

// split splits a command line like a shell. A backslash escapes only a quote, so that Windows paths survive.
func split(line string) (words []string) {
	var word strings.Builder
	var quote rune
	begun := false
	runes := []rune(line)
	for i, r := range runes {
		switch {
		case r == '\\' && i+1 < len(runes) && strings.ContainsRune(`"'`, runes[i+1]):
		case i > 0 && runes[i-1] == '\\' && strings.ContainsRune(`"'`, r):
			word.WriteRune(r)
		case quote != 0 && r == quote:
			quote = 0
		case quote == 0 && strings.ContainsRune(`"'`, r):
			quote, begun = r, true
		case quote == 0 && strings.ContainsRune(" \t\r\n", r):
			if begun {
				words = append(words, word.String())
			}
			word.Reset()
			begun = false
		default:
			word.WriteRune(r)
			begun = true
		}
	}
	if begun {
		words = append(words, word.String())
	}
	return words
}

// launcherWords are the words that may precede a package name in a command, as in "npx -p", "cmd /c npx" or "pnpm dlx".
var launcherWords = []string{
	"npx", "bunx", "pnpx", "npm", "pnpm", "yarn", "bun", "exec", "dlx", "x", "cmd", "/c", "/C", "--", "-p", "--package", "-y", "--yes", "-q",
	"--quiet",
}

func startsRemote(words []string) bool { return mcpRemoteArgs(words) != nil }

// mcpRemoteArgs returns the arguments of mcp-remote, a stdio proxy for a remote server, or nil for any other command.
func mcpRemoteArgs(words []string) []string {
	for i, word := range words {
		name, _, _ := strings.Cut(baseName(word), "@")
		if name == "mcp-remote" {
			return words[i+1:]
		}
		if !slices.Contains(launcherWords, baseName(word)) {
			return nil
		}
	}
	return nil
}

func (s *spec) remoteArgs() []string { return mcpRemoteArgs(s.words()) }

// baseName returns a program's name without its directory and its .exe or .cmd extension.
func baseName(path string) string {
	name := path[strings.LastIndexAny(path, `/\`)+1:]
	if path == "/c" || path == "/C" {
		return path
	}
	for _, ending := range []string{".exe", ".cmd"} {
		if strings.HasSuffix(strings.ToLower(name), ending) {
			name = name[:len(name)-len(ending)]
		}
	}
	return name
}

// headerArg matches the value of mcp-remote's --header flag.
var headerArg = regexp.MustCompile(`^([A-Za-z0-9_-]+):\s*(.*)$`)

// fromMCPRemote returns the remote server that the arguments of mcp-remote describe.
func (s *spec) fromMCPRemote() (spec, error) {
	remote := spec{env: s.env, disabled: s.disabled, notes: s.notes}
	args := s.remoteArgs()
	for i := 0; i < len(args); i++ {
		next := ""
		if i+1 < len(args) {
			next = args[i+1]
		}
		switch args[i] {
		case "--header":
			i++
			if match := headerArg.FindStringSubmatch(next); match != nil {
				remote.headers = append(remote.headers, header{match[1], match[2]})
			} else { // mcp-remote also ignores a malformed header, unless the MCP client substitutes a variable in it
				remote.note("a --header is not written as NAME: VALUE, and is left out; add the credential by hand")
			}
		case "--transport":
			i++
			if next == "sse-only" {
				remote.transport = "sse"
			}
		case "--ignore-tool":
			i++
			remote.note("mcp-remote hid some of its tools (--ignore-tool); write a policy that does not permit them")
		case "--static-oauth-client-info", "--static-oauth-client-metadata":
			i++
			remote.readClient(fields{"clientid": []byte(`""`)})
		case "--resource", "--host", "--auth-timeout", "--callback-path":
			i++
		default:
			// Other arguments without a scheme are a port or the package's binary name.
			if remote.url == "" && (strings.Contains(args[i], "://") || strings.HasPrefix(args[i], "$")) {
				remote.url = args[i]
			}
		}
	}
	if remote.url == "" {
		return spec{}, errors.New("mcp-remote is started without an address")
	}
	return remote, nil
}
