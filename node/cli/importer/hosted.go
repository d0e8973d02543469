package importer

import (
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/host"
	"github.com/sallyport-gateway/sallyport/node/mcp"
)

const secretWords = `key|token|secret|passw|pwd|credential|auth|bearer|cookie|dsn|(?:\b|_)(?:pat|pass)(?:\b|_)`

var (
	secretName = regexp.MustCompile(`(?i)` + secretWords)
	// namedValue matches a value with a secret's name, in a flag, a query, a header, JSON or a line for a shell.
	namedValue = regexp.MustCompile(
		`(?i)(?:(?:` + secretWords + `)[\w-]*(?:=|["']:|: )|(?:^| )--?[\w-]*(?:` + secretWords + `)[\w-]* )[ "']*([^\s"'&;,]+)`,
	)
	// secretValue matches the well-known forms of keys, and the password in a URL.
	secretValue = regexp.MustCompile(
		`\b(gh[pousr]_|github_pat_|glpat-|[sr]k[-_]|xox[a-z]-|AKIA|AIza|eyJ|ntn_|sbp_|hf_)[\w-]{12,}|(?i:bearer) \S|://[^/\s]*:[^/\s]+@`,
	)
	// randomWord matches a long word by itself or in a URL. The names of directories can be as long.
	randomWord = regexp.MustCompile(`(^/?|[= ]|://\S*/)[A-Za-z0-9]{32,}($|[/ ])`)
	// plainValue matches numbers, switches, log levels and paths.
	plainValue = regexp.MustCompile(`(?i)^(|\d{1,6}|true|false|yes|no|on|off|none|debug|info|warn|warning|error|(~|\.{0,2})/[\w ./-]*)$`)
	// plainURL matches a URL that has no room for a secret: no user, no query, and only short words in its path.
	plainURL = regexp.MustCompile(`^https?://[\w.:-]+(/[a-z]{0,12}\d?)*$`)
	// settingName matches the names of variables that select a place or an account, and plainWord matches their values.
	settingName = regexp.MustCompile(`(?i)(^|_)(region|host|domain|env|profile|project|model|user(name)?|email|(team|project|tenant)_id)$`)
	plainWord   = regexp.MustCompile(`^[\w.@-]{1,64}$`)
)

// draftProgram converts a stdio server into a server of the host, and an upstream that holds its secrets. The upstream has no URL yet.
func (p *parser) draftProgram(label string, s spec) (Upstream, bool) {
	draft := Upstream{Headers: map[string]crypto.Secret{}, Notes: s.notes}
	draft.Program = &host.Server{Env: map[string]string{}, Secrets: map[string]string{}}
	p.readVariables(label, s, &draft)
	if !p.readCommand(label, s, &draft) {
		return Upstream{}, false
	}
	if err := draft.Program.Validate(); err != nil {
		p.problem(label, "%v", err)
		return Upstream{}, false
	}
	if s.disabled {
		draft.Notes = append(draft.Notes, "the server is disabled in the client")
	}
	if s.hasEnvFile {
		draft.Notes = append(draft.Notes, "its envFile is not imported: move the variables into env, and import again")
	}
	return draft, true
}

// readVariables puts the variables that are plainly settings into the host's file. All others count as secrets.
func (p *parser) readVariables(label string, s spec, draft *Upstream) {
	for _, name := range slices.Sorted(maps.Keys(s.env)) {
		value, unresolved := p.expand(s.env[name], nil, false)
		header := http.CanonicalHeaderKey("X-Env-" + strings.ReplaceAll(name, "_", "-"))
		_, isTaken := draft.Headers[header]
		switch {
		case len(unresolved) > 0:
			p.problem(label, "the variable %s refers to %s, which has no value; it is left out", name, strings.Join(unresolved, ", "))
		case host.SelectsCode(name) && secretValue.MatchString(value):
			p.problem(label, "the variable %s selects code, so the gateway may not set it, and seems to hold a secret; it is left out", name)
		case value == "" || isSetting(name, value) || host.SelectsCode(name):
			draft.Program.Env[name] = value
		case isTaken || len(value) > maxValue:
			p.problem(label, "the variable %s is too long, or differs from another only in case; it is left out", name)
		default:
			draft.Program.Secrets[name], draft.Headers[header] = header, crypto.SecretString(mcp.EncodeHeaderValue(value))
		}
	}
}

// isSetting reports whether a variable is plainly no secret. The gateway conceals secrets in responses, so a server's base URL must not
// become one.
func isSetting(name, value string) bool {
	isPlain := plainValue.MatchString(value) || plainURL.MatchString(value) || settingName.MatchString(name) && plainWord.MatchString(value)
	return isPlain && !secretName.MatchString(name) && !secretValue.MatchString(value) && !randomWord.MatchString(value)
}

func (p *parser) readCommand(label string, s spec, draft *Upstream) bool {
	words := s.words()
	if len(words) == 1 && !strings.ContainsAny(words[0][:min(1, len(words[0]))], `/.`) {
		words = split(words[0])
	}
	if len(words) > 2 && baseName(words[0]) == "cmd" && strings.EqualFold(words[1], "/c") { // the host does not run on Windows
		words = words[2:]
	}
	var secrets, missing []string
	for i, word := range words {
		value, unresolved := p.expand(word, s.env, true)
		if refersToSecret(word, draft.Program) || holdsSecret(value, words[max(i-1, 0)]) {
			secrets = append(secrets, fmt.Sprint(i))
		}
		draft.Program.Command, missing = append(draft.Program.Command, value), append(missing, unresolved...)
	}
	dir, unresolved := p.expand(s.dir, s.env, true)
	draft.Program.Dir, missing = dir, append(missing, unresolved...)
	switch {
	case len(secrets) > 0:
		p.problem(label, "the server is not imported, because argument %s seems to hold a secret, which other processes could read; "+
			"pass the secret in env and import again, or add the server to the host's file yourself", strings.Join(secrets, " and "))
	case len(missing) > 0:
		p.problem(label, "its command refers to %s, which has no value; set it and import again", strings.Join(missing, ", "))
	}
	return len(secrets)+len(missing) == 0
}

// refersToSecret reports whether an argument refers to a prompt, a file, or a variable that is a secret or is named like one.
func refersToSecret(word string, program *host.Server) bool {
	return slices.ContainsFunc(references.FindAllStringSubmatch(word, -1), func(match []string) bool {
		name := strings.TrimPrefix(strings.Join(match[1:], ""), "env:")
		return program.Secrets[name] != "" || strings.HasPrefix(name, "input:") || strings.HasPrefix(name, "file:") ||
			secretName.MatchString(match[0])
	})
}

// holdsSecret guesses whether an argument holds a secret, from its form and from the flag before it.
func holdsSecret(word, previous string) bool {
	if secretValue.MatchString(word) || randomWord.MatchString(word) {
		return true
	}
	if strings.HasPrefix(previous, "-") && !strings.Contains(previous, "=") {
		word = previous + " " + word
	}
	return slices.ContainsFunc(namedValue.FindAllStringSubmatch(word, -1), func(match []string) bool {
		return !plainValue.MatchString(match[1]) && !strings.HasPrefix(match[1], "--")
	})
}
