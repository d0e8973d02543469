package adminconsole

import (
	"fmt"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// testKey tests the key in r, if it has one, and puts the verdict at the top of the page.
func (q *request) testKey(r manifest.Resource) client.KeyTest {
	tested := q.api.TestKey(q.ctx, r)
	if tested.HasFailed() {
		q.Problem = "The new key " + tested.Verdict + ". Before you store it, " + tested.Remedy() + "."
	} else if tested.Verdict != "" {
		q.Notice = "The new key " + tested.Verdict + "."
	}
	return tested
}

func replaceKeyPage(q *request) error {
	name := q.Value("name")
	u, etag, err := q.api.Get(q.ctx, manifest.KindUpstream, name)
	if err != nil {
		return err
	}
	q.Here = link("upstreams/key", "name", name)
	return q.render("replace_key", "Replace the key of "+name, data{"Keys": client.SharedKeys(u.(*manifest.Upstream)), "ETag": etag})
}

// pathOfKey returns the path in spec at which the API reports problems with a key.
func pathOfKey(key client.SharedKey) string {
	return strings.TrimPrefix(manifest.Problem{Pointer: key.Pointer}.Field(), "spec.")
}

func replaceKey(q *request) error {
	name := q.Value("name")
	draft, err := q.openDraft(manifest.KindUpstream, name)
	if err != nil {
		return err
	}
	u := draft.Resource.(*manifest.Upstream)
	var replaced []string
	command := "sallyport set server " + name
	for _, key := range client.SharedKeys(u) {
		if value := q.secret(key.Name); value.Given() && key.Secret.Ref() == nil {
			*key.Secret = value
			replaced = append(replaced, key.Label())
			command += " --key " + shellWord(key.SentAs)
		}
	}
	if keys := client.SharedKeys(u); len(replaced) == 0 && len(keys) > 0 {
		return invalidField(keys[0].Name, "enter the new key")
	}
	if len(replaced) == 0 {
		return invalid("The server has no key that all callers share.")
	}
	return q.propose(proposal{
		Resource: u, ETag: draft.ETag, Title: "Replace the key of " + name, Next: link("upstreams/show", "name", name), Command: command,
		Summary: fmt.Sprintf("Calls to %s will carry a new value in the %s. A rollback would ask for the old value.",
			name, strings.Join(replaced, " and the ")),
		After: func(applied *client.Applied) string { return "The key is saved." + q.tryListing(u, applied) },
	})
}
