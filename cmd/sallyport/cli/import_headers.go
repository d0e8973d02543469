package cli

import (
	"maps"
	"net/http"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/importer"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// withSecretHeaders returns a copy of u in which the named plain headers are secrets.
func withSecretHeaders(u importer.Upstream, names []string) importer.Upstream {
	secret, plain := map[string]crypto.Secret{}, maps.Clone(u.PlainHeaders)
	maps.Copy(secret, u.Headers)
	for _, name := range names {
		if value, ok := plain[name]; ok {
			secret[name] = crypto.SecretString(value)
			delete(plain, name)
		}
	}
	u.Headers, u.PlainHeaders = secret, plain
	return u
}

// secretHeaderNames returns the canonical names of the headers in a credential.
func secretHeaderNames(c manifest.CredentialSpec) (names []string) {
	for _, h := range append([]manifest.StaticHeader{c.Header}, c.Headers...) {
		if h.Name != "" {
			names = append(names, http.CanonicalHeaderKey(h.Name))
		}
	}
	return names
}

// describeMasking tells which headers and parameters of an imported upstream are masked in responses.
func describeMasking(u *manifest.Upstream) (notes []string) {
	for _, name := range slices.Sorted(maps.Keys(u.Spec.PlainHeaders)) {
		notes = append(notes, "the header "+name+" is a plain setting: it is stored in clear, and not masked in responses")
	}
	for _, name := range secretHeaderNames(u.Spec.Credential) {
		if name != "Authorization" {
			notes = append(notes, "the header "+name+" is a secret, and masked in responses; if it is a setting, move it to spec.plainHeaders")
		}
	}
	for _, key := range u.Spec.Credential.Path {
		notes = append(notes, "a part of its URL's path looks like a key, so it is a secret, shown as "+manifest.PathPlaceholder(key.Name)+
			" and masked in responses; if it is only an id, write it in spec.url and remove spec.credential.path")
	}
	if text := u.MaskingNote(); text != "" {
		notes = append(notes, text)
	}
	return notes
}
