package adminconsole

import (
	"fmt"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
)

// sharedKey is a secret header or URL parameter that the gateway sends to an upstream for all callers.
type sharedKey struct {
	manifest.SecretField
	Label string
}

// sharedKeys leaves out the keys that each user enters, and includes revoked ones. Neither has a value in the document.
func sharedKeys(u *manifest.Upstream) (keys []sharedKey) {
	for _, f := range u.SecretFields() {
		switch field, name, _ := strings.Cut(f.Name, "/"); {
		case u.Spec.Credential.EachUser && !f.Secret.Given():
		case field == "header" && u.Spec.Credential.Header.Name != "":
			keys = append(keys, sharedKey{f, "header " + u.Spec.Credential.Header.Name})
		case field == "headers":
			keys = append(keys, sharedKey{f, "header " + name})
		case field == "query":
			keys = append(keys, sharedKey{f, "URL parameter " + name})
		}
	}
	return keys
}

func replaceKeyPage(q *request) error {
	name := q.Value("name")
	u, _, err := q.api.Get(q.ctx, manifest.KindUpstream, name)
	if err != nil {
		return err
	}
	q.Here = link("upstreams/key", "name", name)
	return q.render("replace_key", "Replace the key of "+name, data{"Keys": sharedKeys(u.(*manifest.Upstream))})
}

func replaceKey(q *request) error {
	name := q.Value("name")
	stored, etag, err := q.api.Get(q.ctx, manifest.KindUpstream, name)
	if err != nil {
		return err
	}
	u := manifest.Declared(stored).(*manifest.Upstream)
	var replaced []string
	for _, key := range sharedKeys(u) {
		if value := q.secret(key.Name); value.Given() && key.Secret.Ref() == nil {
			*key.Secret = value
			replaced = append(replaced, key.Label)
		}
	}
	if len(replaced) == 0 {
		return invalid("Enter the new key.")
	}
	return q.propose(proposal{
		Resource: u, ETag: etag, Title: "Replace the key of " + name, Next: link("upstreams/show", "name", name),
		Summary: fmt.Sprintf("Calls to %s will carry a new value in the %s. A rollback cannot bring the old value back.",
			name, strings.Join(replaced, " and the ")),
		After: func(applied *client.Applied) string { return "The key is saved." + q.tryListing(u, applied) },
	})
}
