// Package credentialparts handles static credentials that consist of several headers or parts of the URL. It seals their values as one
// secret, and restores the hidden values of a displayed URL.
package credentialparts

import (
	"encoding/json"
	"errors"
	"iter"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Values are the parts of a static credential.
type Values struct {
	// Main is the value of the header named in Credential.Header.
	Main    string            `json:"main,omitempty"`
	Headers map[string]string `json:"headers,omitempty"`
	Query   string            `json:"query,omitempty"`
	// Path has the values for the placeholders in the URL's path, by name.
	Path map[string]string `json:"path,omitempty"`
}

// Secrets returns each value that is not empty, in no particular order. A query parameter's value is decoded, and a parameter without a
// value is itself the secret. Digests of the results are stored when a key is revoked, so their form must not change.
func (v Values) Secrets() iter.Seq[string] {
	all := []string{v.Main}
	all = slices.AppendSeq(all, maps.Values(v.Headers))
	all = slices.AppendSeq(all, maps.Values(v.Path))
	for parameter := range strings.SplitSeq(v.Query, "&") {
		if _, value, _ := strings.Cut(parameter, "="); value != "" {
			parameter = value
		}
		if decoded, err := url.QueryUnescape(parameter); err == nil {
			parameter = decoded
		}
		all = append(all, parameter)
	}
	return slices.Values(slices.DeleteFunc(all, func(secret string) bool { return secret == "" }))
}

// Sealer seals a value for regions, and opens the copy of one.
type Sealer interface {
	SealFor(regions []string, secret crypto.Secret, b crypto.Binding) (map[string][]byte, error)
	OpenHere(sealed map[string][]byte, b crypto.Binding) (crypto.Secret, error)
}

// Seal encrypts v and builds the next generation (version) of an upstream's shared credential.
func Seal(keys Sealer, view raftfsm.View, u *raftfsm.Upstream, subject string, v Values) (*raftfsm.Credential, error) {
	c := &raftfsm.Credential{
		ID: raftfsm.CredentialID(u.Name, subject), Upstream: u.Name, Subject: subject, Grant: raftfsm.GrantStatic,
		State: raftfsm.CredentialActive,
	}
	c.Generation = view.NextGeneration(c.ID)
	if subject == raftfsm.SubjectGateway {
		c.Header = u.Header
	}
	return c, SealInto(c, keys, view, u.Regions, v)
}

// SealInto encrypts v for the id and generation of c. A single header is stored without the JSON wrapper, so that older nodes (before Raft
// command level 5) can read it.
func SealInto(c *raftfsm.Credential, keys Sealer, view raftfsm.View, regions []string, v Values) (err error) {
	text := []byte(v.Main)
	c.Parts = len(v.Headers) > 0 || v.Query != "" || len(v.Path) > 0
	if c.Parts {
		if text, err = json.Marshal(v); err != nil {
			return err
		}
	}
	value := crypto.NewSecret(text)
	c.FirstGeneration = unchangedSince(keys, view, c, value)
	c.Sealed, err = keys.SealFor(regions, value, crypto.CredentialBinding(c.ID, c.Generation))
	return err
}

// unchangedSince returns the generation since which the stored credential has had the value that is being written, so that its sessions
// continue. It returns 0 if the value is new, or cannot be compared.
func unchangedSince(keys Sealer, view raftfsm.View, next *raftfsm.Credential, value crypto.Secret) uint64 {
	old, ok := view.Credential(next.ID)
	if !ok || old.State != raftfsm.CredentialActive || old.Header != next.Header || !view.Has(raftfsm.FeatureFirstGeneration) {
		return 0
	}
	stored, err := keys.OpenHere(old.Sealed, crypto.CredentialBinding(old.ID, old.Generation))
	if err != nil || !stored.Equal(value) {
		return 0
	}
	return old.SameAccountSince()
}

// Read decodes the unsealed value of a credential.
func Read(c *raftfsm.Credential, value crypto.Secret) (v Values, err error) {
	if !c.Parts {
		return Values{Main: value.ExposeString()}, nil
	}
	if json.Unmarshal(value.Expose(), &v) != nil {
		return Values{}, errors.New("the stored parts of the credential are corrupt")
	}
	return v, nil
}

// FillIn restores a URL query that was displayed with its secrets masked. Each [hidden] in shown is replaced with the parameter of the same
// name in values. Repeated names are matched in order. ok is false if a value is missing.
func FillIn(shown, values string) (query string, ok bool) {
	parts, left := strings.Split(shown, "&"), strings.Split(values, "&")
	escaped := strings.NewReplacer("%5B", "[", "%5b", "[", "%5D", "]", "%5d", "]")
	for i, part := range parts {
		part = escaped.Replace(part)
		if !strings.HasSuffix(part, raftfsm.Hidden) || raftfsm.HideQuery(part) != part {
			continue
		}
		at := slices.IndexFunc(left, func(value string) bool { return raftfsm.HideQuery(value) == part })
		if at < 0 {
			return "", false
		}
		parts[i], left[at] = left[at], ""
	}
	return strings.Join(parts, "&"), true
}
