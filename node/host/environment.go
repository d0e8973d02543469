package host

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/mcp"
)

// credential holds the secrets that a request has brought for a server.
type credential struct {
	values map[string]crypto.Secret // by variable
	digest [sha256.Size]byte
}

// credentialOf reads the headers that the server's secrets name. A value that a header cannot carry arrives in MCP's Base64 form.
func credentialOf(s *hosted, header http.Header) (credential, error) {
	c, sum := credential{values: map[string]crypto.Secret{}}, sha256.New()
	for _, variable := range slices.Sorted(maps.Keys(s.Secrets)) {
		name := s.Secrets[variable]
		value := header.Get(name)
		if strings.EqualFold(name, "Authorization") {
			value = bearerToken(value)
		}
		if decoded, err := mcp.DecodeHeaderValue(value); err == nil {
			value = decoded
		}
		if value == "" {
			return c, fmt.Errorf("needs %s, but the gateway sent no header %s: add it to the upstream's credential", variable, name)
		}
		c.values[variable] = crypto.SecretString(value)
		fmt.Fprintf(sum, "%q", value)
	}
	sum.Sum(c.digest[:0])
	return c, nil
}

// commandOf returns the arguments and the whole environment of a process.
func commandOf(key processKey, c credential) (args, env []string) {
	expand := strings.NewReplacer(callerPlaceholder, key.caller.hash()).Replace
	for _, arg := range key.server.Command {
		args = append(args, expand(arg))
	}
	env = []string{} // a nil environment would inherit the host's
	for _, name := range []string{"PATH", "HOME", "TMPDIR", "LANG", "TZ", "XDG_RUNTIME_DIR"} {
		if value, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+value)
		}
	}
	for name, value := range key.server.Env {
		env = append(env, name+"="+expand(value))
	}
	for name, value := range c.values {
		env = append(env, name+"="+value.ExposeString())
	}
	return args, env
}

// masker returns a replacer that hides the secrets in a line of a server's output: as they are, line by line, and escaped for JSON or
// URLs. It also hides the password of a secret that is a URL.
func (c credential) masker() *strings.Replacer {
	var forms []string
	for _, secret := range c.values {
		value := secret.ExposeString()
		parts := append(strings.Split(value, "\n"), value, bearerToken(value))
		if u, err := url.Parse(value); err == nil {
			password, _ := u.User.Password()
			parts = append(parts, password)
		}
		for _, part := range parts {
			if part = strings.TrimSpace(part); part != "" {
				quoted := mcp.Quote(part)
				forms = append(forms, part, string(quoted[1:len(quoted)-1]), url.QueryEscape(part), url.PathEscape(part))
			}
		}
	}
	slices.SortFunc(forms, func(a, b string) int { return len(b) - len(a) }) // a secret may begin with another
	var pairs []string
	for _, form := range forms {
		pairs = append(pairs, form, "[secret]")
	}
	return strings.NewReplacer(pairs...)
}
