package importer

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/host"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// Host describes the host that will run the stdio servers.
type Host struct {
	URL       string // if it is empty, stdio servers are skipped
	File      string // the absolute path of the host's file, which no server may be granted
	Isolation bool
}

// conversion turns one stdio entry into a server of the host. Its methods return an error if the server cannot work there.
type conversion struct {
	*parser
	spec
	server   host.Server
	headers  map[string]crypto.Secret
	problems []string // variables that are left out

	hasCodeInDir bool // the program or a script is in the entry's cwd
}

// draftProgram converts a stdio server into a server of the host, and an upstream that holds its secrets. The upstream has no URL yet.
func (p *parser) draftProgram(label string, s spec) (Upstream, bool) {
	c := &conversion{parser: p, spec: s, headers: map[string]crypto.Secret{}}
	c.server = host.Server{Env: map[string]string{}, Secrets: map[string]string{}}
	err := c.run()
	if errors.As(err, new(staysLocal)) {
		p.result.Skipped = append(p.result.Skipped, Skipped{label, "the server stays in the client, because " + err.Error()})
		return Upstream{}, false
	} else if err != nil {
		p.problem(label, "the server is not imported, because %v", err)
		return Upstream{}, false
	}
	for _, problem := range c.problems {
		p.problem(label, "%s", problem)
	}
	if s.disabled {
		c.note("the server is disabled in the client")
	}
	return Upstream{Program: &c.server, Headers: c.headers, Notes: c.notes}, true
}

func (c *conversion) run() error {
	for _, step := range []func() error{c.readCommand, c.checkProgram, c.readDir, c.readVariables, c.readProgram, c.readArguments} {
		if err := step(); err != nil {
			return err
		}
	}
	if c.hasEnvFile {
		return errors.New("its variables are in an envFile: move them into env, and import again")
	}
	c.grantDir()
	return c.server.Validate()
}

// readCommand sets the command to the entry's words, without the wrappers that Windows needs. References are expanded later.
func (c *conversion) readCommand() error {
	words := c.words()
	if len(words) == 1 && !strings.ContainsAny(words[0][:min(1, len(words[0]))], `/.`) && !windowsPath.MatchString(words[0]) {
		words = split(words[0])
	}
	if len(words) > 0 && strings.EqualFold(baseName(words[0]), "cmd") {
		if words = words[slices.IndexFunc(words, func(w string) bool { return strings.EqualFold(w, "/c") })+1:]; len(words) == 1 {
			words = split(words[0])
		}
		if slices.ContainsFunc(words, func(w string) bool { return slices.Contains([]string{"&", "&&", "|", "||", "set"}, w) }) {
			return staysLocal("its command is a script for the shell of Windows")
		}
	}
	if len(words) == 0 || words[0] == "" {
		return errors.New("its command names no program")
	}
	c.server.Command = slices.Clone(words)
	return nil
}

// expandWord substitutes the references in a part of the entry. what names that part.
func (c *conversion) expandWord(what, word string) (string, error) {
	if projectReference.MatchString(word) {
		return "", staysLocal(what + " refers to the user's project or home directory")
	}
	value, unresolved := c.expand(word, c.env, true)
	if len(unresolved) > 0 {
		return "", fmt.Errorf("%s refers to %s, which has no value; set it and import again", what, strings.Join(unresolved, ", "))
	}
	return value, nil
}

// readVariables puts the variables that are plainly settings into the host's file. All others count as secrets.
func (c *conversion) readVariables() error {
	for _, name := range slices.Sorted(maps.Keys(c.env)) {
		what := "the variable " + name
		if _, isSet := c.server.Env[name]; isSet {
			continue
		}
		value, unresolved := c.expand(c.env[name], nil, false)
		switch {
		case desktopVariable.MatchString(name):
			return staysLocal(what + " shows that it needs the user's desktop")
		case machineVariable.MatchString(name) && !(name == "PATH" && c.isSharedPathList(value)):
			c.note(what + " describes the user's machine, so it is left out")
			continue
		case projectReference.MatchString(c.env[name]):
			return staysLocal(what + " refers to the user's project or home directory")
		case len(unresolved) > 0:
			c.problems = append(c.problems, fmt.Sprintf("%s refers to %s, which has no value; it is left out", what, strings.Join(unresolved, ", ")))
			continue
		}
		value, isPath, err := c.readValue(what, name, value)
		if err != nil {
			return err
		}
		c.placeVariable(name, value, isPath)
	}
	return nil
}

func (c *conversion) placeVariable(name, value string, isPath bool) {
	header := http.CanonicalHeaderKey("X-Env-" + strings.ReplaceAll(name, "_", "-"))
	isPlainValue := value == "" || isPath || isSetting(name, value)
	switch _, isTaken := c.headers[header]; {
	case isPlainValue || (host.SelectsCode(name) && !holdsSecret(value, "")):
		c.server.Env[name] = value
	case host.SelectsCode(name):
		c.problems = append(c.problems,
			"the variable "+name+" selects code, so the gateway may not set it, and seems to hold a secret; it is left out")
	case isTaken || len(value) > maxValue:
		c.problems = append(c.problems, "the variable "+name+" is too long, or differs from another only in case; it is left out")
	default:
		c.server.Secrets[name], c.headers[header] = header, crypto.SecretString(mcp.EncodeHeaderValue(value))
	}
}

func (c *conversion) readArguments() error {
	var secrets []string
	words := slices.Clone(c.server.Command)
	for i := 1; i < len(words); i++ {
		what := fmt.Sprint("argument ", i)
		value, err := c.expandWord(what, words[i])
		if refersToSecret(words[i], c.server.Secrets) {
			secrets = append(secrets, fmt.Sprint(i))
			continue
		}
		isPath := false
		if err == nil {
			c.server.Command[i], isPath, err = c.readArgument(what, words[i-1], value)
		}
		if err != nil {
			return err
		}
		if !isPath && holdsSecret(value, words[i-1]) {
			secrets = append(secrets, fmt.Sprint(i))
		}
	}
	if len(secrets) > 0 {
		return fmt.Errorf("argument %s seems to hold a secret, which other processes could read; "+
			"pass the secret in env and import again, or add the server to the host's file yourself", strings.Join(secrets, " and "))
	}
	return nil
}

// refersToSecret reports whether an argument refers to a prompt, a file, or a variable that is a secret or is named like one.
func refersToSecret(word string, secrets map[string]string) bool {
	return !projectReference.MatchString(word) && slices.ContainsFunc(references.FindAllStringSubmatch(word, -1), func(match []string) bool {
		name := strings.TrimPrefix(strings.Join(match[1:], ""), "env:")
		return secrets[name] != "" || strings.HasPrefix(name, "input:") || strings.HasPrefix(name, "file:") ||
			secretName.MatchString(match[0])
	})
}

// Difference names a part of two servers that makes them different programs, or returns "". Grants and limits are the operator's to change.
func Difference(a, b host.Server) string {
	switch {
	case !slices.Equal(a.Command, b.Command):
		return "another command"
	case a.Dir != b.Dir:
		return "another directory"
	}
	for _, name := range slices.Sorted(maps.Keys(a.Env)) {
		if other, ok := b.Env[name]; !ok || other != a.Env[name] {
			return "another value of " + name
		}
	}
	if len(a.Env) != len(b.Env) || !maps.Equal(a.Secrets, b.Secrets) {
		return "other variables"
	}
	return ""
}
