package manifest

import (
	"bytes"
	"errors"
	"fmt"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/pemfile"
)

// Source is the content of a valueFrom: the location of a value that is not inline. Exactly one field is set.
type Source struct {
	Env  string `json:"env,omitempty"`
	File string `json:"file,omitempty"` // relative to the document's own directory
	// Vault is read by the leader. Env and File are read by the command-line client.
	Vault *VaultRef `json:"vault,omitempty"`
}

const vaultOnlyForUpstreams = "valueFrom.vault is only for servers: give the secret itself, or by env or file"

// Secret is a write-only value. In a document it is an inline string, {valueFrom: {env: NAME}} or {valueFrom: {file: PATH}}, and a node
// returns {set: true} in its place. An upstream's secret can also be {valueFrom: {vault: {path: PATH, key: KEY}}}, which a node returns
// unchanged. The zero Secret means that the field is absent.
type Secret struct {
	text   crypto.Secret
	from   *Source
	stored bool
}

// NewSecret returns a Secret with an inline value.
func NewSecret(text crypto.Secret) Secret { return Secret{text: text} }

// StoredSecret returns {set: true}, the placeholder for a secret that the cluster stores.
func StoredSecret() Secret { return Secret{stored: true} }

// Value returns the secret. It is empty unless the value was inline or has been resolved.
func (s Secret) Value() crypto.Secret { return s.text }

// Given reports whether the field is present in any form: inline, valueFrom or {set: true}.
func (s Secret) Given() bool { return !s.text.Empty() || s.from != nil || s.stored }

// IsZero makes omitzero drop an absent secret from JSON.
func (s Secret) IsZero() bool { return !s.Given() }

// unresolved returns the source that the client must still read, or nil if there is none.
func (s Secret) unresolved() *Source {
	if s.Ref() != nil {
		return nil
	}
	return s.from
}

func (s *Secret) resolve(text []byte) { *s = Secret{text: crypto.NewSecret(text)} }

func (s *Secret) keepStored() bool {
	*s = StoredSecret()
	return true
}

// MarshalJSON writes the valueFrom or {set: true}, never the secret itself, so documents are safe to print. Only Reveal writes secrets.
func (s Secret) MarshalJSON() ([]byte, error) {
	switch {
	case s.from != nil:
		return jsonv2.Marshal(map[string]*Source{"valueFrom": s.from})
	case s.Given():
		return []byte(`{"set":true}`), nil
	}
	return []byte("null"), nil
}

// UnmarshalJSON adapts UnmarshalJSONFrom to encoding/json v1.
func (s *Secret) UnmarshalJSON(data []byte) error {
	return s.UnmarshalJSONFrom(jsontext.NewDecoder(bytes.NewReader(data)))
}

// UnmarshalJSONFrom accepts an inline string, a valueFrom or {set: true}.
func (s *Secret) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	text, from, stored, err := readValue(in)
	if err != nil {
		return err
	}
	if text != nil && *text == "" {
		return errors.New("is empty: give the secret, or remove the field")
	}
	*s = Secret{from: from, stored: stored}
	if text != nil {
		s.text = crypto.SecretString(*text)
	}
	return nil
}

// Reveal encodes r as JSON with its secrets in clear. Use it only for the body of the request that sends r to a node.
func Reveal(r Resource) ([]byte, error) {
	body, err := jsonv2.Marshal(r, RevealSecrets())
	if err != nil {
		return nil, fmt.Errorf("write %s %s as JSON: %w", r.Head().Kind, r.Head().Metadata.Name, err)
	}
	return body, nil
}

// RevealSecrets is the JSON option that writes secrets in clear. Use it only for the body of a request to a node.
func RevealSecrets() jsonv2.Options {
	return jsonv2.WithMarshalers(jsonv2.MarshalToFunc(func(out *jsontext.Encoder, s Secret) error {
		if s.text.Empty() {
			return errors.ErrUnsupported // fall back to MarshalJSON
		}
		return out.WriteToken(jsontext.String(s.text.ExposeString()))
	}))
}

// Text is a non-secret value, such as a certificate, that is either inline or given as {valueFrom: {file: PATH}}.
type Text struct {
	text string
	from *Source
}

// NewText returns a Text with an inline value.
func NewText(text string) Text { return Text{text: text} }

// String returns the value. It is empty while a valueFrom is unresolved.
func (t Text) String() string { return t.text }

// IsZero makes omitzero drop an absent value from JSON.
func (t Text) IsZero() bool { return t.text == "" && t.from == nil }

func (t Text) unresolved() *Source { return t.from }

// resolve drops any private keys that share a file with the certificates, because every administrator can read a Text.
func (t *Text) resolve(text []byte) { *t = Text{text: string(pemfile.WithoutKeys(text))} }

func (t *Text) keepStored() bool { return false }

// MarshalJSON writes the value, or its valueFrom if that is unresolved.
func (t Text) MarshalJSON() ([]byte, error) {
	if t.from != nil {
		return jsonv2.Marshal(map[string]*Source{"valueFrom": t.from})
	}
	return jsonv2.Marshal(t.text)
}

// UnmarshalJSON adapts UnmarshalJSONFrom to encoding/json v1.
func (t *Text) UnmarshalJSON(data []byte) error {
	return t.UnmarshalJSONFrom(jsontext.NewDecoder(bytes.NewReader(data)))
}

// UnmarshalJSONFrom accepts an inline string, or a valueFrom with env or file.
func (t *Text) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	text, from, stored, err := readValue(in)
	if err != nil {
		return err
	}
	if stored || (from != nil && from.Vault != nil) {
		return errors.New(`is not a secret field: give the value inline or as {valueFrom: {file: PATH}}`)
	}
	*t = Text{from: from}
	if text != nil {
		t.text = *text
	}
	return nil
}

// readValue parses an inline string, a valueFrom or {set: true}. Errors never quote the value.
func readValue(in *jsontext.Decoder) (text *string, from *Source, stored bool, err error) {
	switch in.PeekKind() {
	case 'n':
		return nil, nil, false, in.SkipValue()
	case '"', '0', 't', 'f':
		if jsonv2.UnmarshalDecode(in, &text) != nil {
			return nil, nil, false, errors.New("is not a valid string")
		}
		return text, nil, false, nil
	case '{':
		var form struct {
			ValueFrom *Source `json:"valueFrom"`
			Set       bool    `json:"set"`
		}
		if jsonv2.UnmarshalDecode(in, &form, jsonv2.RejectUnknownMembers(true)) != nil || form.Set == (form.ValueFrom != nil) {
			break
		}
		if from := form.ValueFrom; from != nil && from.problem() != "" {
			return nil, nil, false, errors.New(from.problem())
		}
		return nil, form.ValueFrom, form.Set, nil
	}
	return nil, nil, false, errors.New(
		"must be a string, {valueFrom: {env: NAME}}, {valueFrom: {file: PATH}} or {valueFrom: {vault: {path: PATH, key: KEY}}}",
	)
}
