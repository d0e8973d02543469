package admin

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// givenSecrets returns the body of a rollback that gives one resource a value for each field. pairs alternates fields and values.
func givenSecrets(name wire.ResourceName, pairs ...string) string {
	var entries []string
	for pair := range slices.Chunk(pairs, 2) {
		entries = append(entries, fmt.Sprintf(`{"kind":%q,"name":%q,"field":%q,"value":%q}`, name.Kind, name.Name, pair[0], pair[1]))
	}
	return `{"secrets":[` + strings.Join(entries, ",") + `]}`
}

func keyOfU(value string) string {
	return givenSecrets(wire.ResourceName{Kind: "Upstream", Name: "u"}, "spec.credential.header.value", value)
}

func TestRollbackAsksForEveryDestroyedSecretAndBringsTheResourceBack(t *testing.T) {
	const secret = "canary-0123456789abcdefghijklmnopqrstuvwxyz"
	const webhook = "https://hooks.example/" + secret
	const oauth = `"credential":{"grant":"client_credentials","tokenURL":"https://as.example/token","clientID":"c","clientSecret":"%[1]s"}`
	const twoHeaders = `"credential":{"grant":"static","headers":[{"name":"A","value":"%[1]s"},{"name":"B","value":"%[1]s"}]}`
	for name, c := range map[string]struct {
		path, spec, value string
		edited            string // the spec that destroys the secrets; if empty, the resource is deleted
		fields            []string
	}{
		"deleted server with keys everywhere": {
			path: "/v1/upstreams/u", value: secret,
			spec: `{"url":"https://u.example/{p}/mcp?k=%[1]s&k=%[1]s","credential":{"grant":"static","headers":[{"name":"A","value":"%[1]s"}],` +
				`"query":[{"name":"q","value":"%[1]s"}],"path":[{"name":"p","value":"%[1]s"}]}}`,
			fields: []string{"spec.credential.headers.A", "spec.credential.path.p", "spec.credential.query.q", "spec.url?k", "spec.url?k"},
		},
		"deleted server with an OAuth client": {
			path: "/v1/upstreams/u", value: secret, spec: `{"url":"https://u.example",` + oauth + `}`,
			fields: []string{"spec.credential.clientSecret"},
		},
		"server that lost its credential": {
			path: "/v1/upstreams/u", value: secret, spec: `{"url":"https://u.example",` + oauth + `}`, edited: `{"url":"https://u.example"}`,
			fields: []string{"spec.credential.clientSecret"},
		},
		"server that moved with new keys": {
			path: "/v1/upstreams/u", value: secret, spec: `{"url":"https://u.example",` + twoHeaders + `}`,
			edited: fmt.Sprintf(`{"url":"https://other.example",`+twoHeaders+`}`, "other"),
			fields: []string{"spec.credential.headers.A", "spec.credential.headers.B"},
		},
		"deleted identity provider": {
			path: "/v1/identityproviders/corp", value: secret,
			spec:   `{"issuer":"https://login.example","clientID":"c","clientSecret":"%[1]s","provisioning":{"token":"%[1]s"}}`,
			fields: []string{"spec.clientSecret", "spec.provisioning.token"},
		},
		"deleted role": {path: "/v1/roles/r", value: webhook, spec: `{"approvalWebhook":"%s"}`, fields: []string{"spec.approvalWebhook"}},
		"settings that lost their webhooks": {
			path: "/v1/clusters/default", value: webhook, edited: `{"publicURL":"https://gateway.example"}`,
			spec:   `{"publicURL":"https://gateway.example","approvalWebhook":"%[1]s","eventWebhook":"%[1]s"}`,
			fields: []string{"spec.approvalWebhook", "spec.eventWebhook"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			spec := fmt.Sprintf(c.spec, c.value)
			b.wants(b.put(c.path, spec), http.StatusCreated, "created")
			if c.edited == "" {
				b.do(wire.RoleOwner, http.MethodDelete, c.path, "")
			} else {
				b.wants(b.put(c.path, c.edited), http.StatusOK, "changed")
			}
			path := b.lastRollback()

			preview := b.change(wire.RoleOwner, path+"?dryRun=true&preview=true", `{}`).Items[0]
			var required, pairs []string
			for _, asked := range preview.AskedSecrets {
				if asked.Required {
					required = append(required, asked.Field)
					pairs = append(pairs, asked.Field, c.value)
				}
			}
			if !slices.Equal(required, c.fields) || preview.Outcome == wire.Unchanged || preview.Forbidden != "" {
				t.Fatalf("the preview is %+v, want a change that requires %q", preview, c.fields)
			}
			b.wants(b.do(wire.RoleOwner, http.MethodPost, path, `{}`), http.StatusOK, "its secrets were not given")
			body := givenSecrets(preview.ResourceName, pairs...)
			b.wants(b.do(wire.RoleViewer, http.MethodPost, path, body), http.StatusForbidden, "may not do this")
			if got := b.do(wire.RoleOwner, http.MethodPost, path+"?dryRun=true", body).body; strings.Contains(got, "canary") {
				t.Errorf("the preview shows a secret: %s", got)
			}

			if result := b.change(wire.RoleOwner, path, body); result.RollbackOutcome() != "rolled back" || result.Revision == "" {
				t.Errorf("the result is %+v, want a complete rollback", result)
			}
			b.wants(b.put(c.path, spec), http.StatusOK, `"unchanged"`) // a write compares the secrets too
			for r := range b.store.Read().Revisions() {
				for e := range b.store.Read().Edits(r.ID) {
					if bytes.Contains(slices.Concat(e.Before, e.After), []byte("canary")) {
						t.Errorf("the history has a secret: %s %s", e.Before, e.After)
					}
				}
			}
		})
	}
}

func TestRollbackOfAReplacedKeyTakesTheEarlierValueOrSaysThatItStays(t *testing.T) {
	replaced := strings.Replace(keyedUpstream, `"canary"}}`, `"second"}},"pin":true`, 1)
	for body, want := range map[string]struct{ key, outcome string }{
		`{}`:             {"second", "only partly rolled back"},
		keyOfU("canary"): {"canary", "rolled back"},
	} {
		b := newBench(t)
		b.put("/v1/upstreams/u", keyedUpstream)
		b.put("/v1/upstreams/u", replaced)
		result := b.change(wire.RoleOwner, b.lastRollback(), body)
		if key, _ := b.storedStatic(); key != want.key || result.RollbackOutcome() != want.outcome {
			t.Errorf("with %s the key is %q and the revision %s, want %+v", body, key, result.RollbackOutcome(), want)
		}
	}
}

func TestRollbackWithoutASecretChangesNothingUnlessAskedAndCanBeCompletedLater(t *testing.T) {
	b := newBench(t)
	b.put("/v1/upstreams/u", keyedUpstream)
	b.change(wire.RoleOwner, wire.PathChanges, changeBody(`"prune":true,`, document("/v1/upstreams/renamed", keyedUpstream)))
	path := b.lastRollback()
	wantsServers := func(want ...string) {
		t.Helper()
		var got []string
		for u := range b.store.Read().Upstreams() {
			got = append(got, u.Name)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got the servers %q, want %q", got, want)
		}
	}
	b.wants(b.do(wire.RoleOwner, http.MethodPost, path, `{}`), http.StatusUnprocessableEntity, "of upstream/u")
	b.wants(b.do(wire.RoleOwner, http.MethodPost, path, strings.Replace(keyOfU("k"), "header.value", "clientSecret", 1)),
		http.StatusUnprocessableEntity, "had no secret")
	b.wants(b.do(wire.RoleOwner, http.MethodPost, path, strings.Replace(keyOfU("k"), `"u"`, `"renamed"`, 1)),
		http.StatusUnprocessableEntity, "had no secret")
	wantsServers("renamed")

	if result := b.change(wire.RoleOwner, path, `{"skipMissingSecrets":true}`); result.RollbackOutcome() != "only partly rolled back" {
		t.Errorf("the result is %+v, want a partial rollback", result)
	}
	wantsServers()
	b.change(wire.RoleOwner, path, keyOfU("canary"))
	wantsServers("u")
	b.wants(b.do(wire.RoleOwner, http.MethodPost, path, `{}`), http.StatusConflict, "rolled back already: to change a secret")
}

func TestRepeatedRollbackMentionsNoSecretThatTheRevisionLeftAlone(t *testing.T) {
	b := newBench(t)
	b.put("/v1/upstreams/u", keyedUpstream)
	b.wants(b.put("/v1/upstreams/u", `{"limits":{"perMinute":5},`+keyedUpstream[1:]), http.StatusOK, "")
	path := b.lastRollback()
	b.change(wire.RoleOwner, path, `{}`)
	b.wants(b.do(wire.RoleOwner, http.MethodPost, path, `{}`), http.StatusConflict, `rolled back already"`)
}

func TestDeletionSaysWhatItsRollbackWillDo(t *testing.T) {
	name := wire.ResourceName{Kind: "Upstream", Name: "u"}
	b := newBench(t)
	wantsProspect := func(want string) {
		t.Helper()
		if planned, err := b.ownerClient().Delete(t.Context(), name, true); err != nil || planned.RollbackProspect != want {
			t.Errorf("the preview says that a rollback %s (error %v), want that it %s", planned.RollbackProspect, err, want)
		}
	}
	b.connect("rt")
	wantsProspect("brings back its settings, but not 1 connected account")

	b = newBench(t)
	b.put("/v1/upstreams/u", keyedUpstream)
	wantsProspect("brings back its settings if you enter its secrets again")

	b.revokeDirectly(raftfsm.RevokeCredential, raftfsm.CredentialID("u", raftfsm.SubjectGateway))
	wantsProspect("cannot bring it back, because that would lift a revocation")
	b.do(wire.RoleOwner, http.MethodDelete, "/v1/upstreams/u", "")
	if item := b.change(wire.RoleOwner, b.lastRollback(), `{}`).Items[0]; !item.Skipped || len(item.AskedSecrets) > 0 {
		t.Errorf("the rollback reports %+v, want it to skip the server and ask for nothing", item)
	}
}

func TestDeletionAndRollbackDoNotLiftTheRevocationOfAKeyInTheURL(t *testing.T) {
	b := newBench(t)
	b.put("/v1/upstreams/u", `{"url":"https://u.example/mcp?key=canary"}`)
	b.revokeDirectly(raftfsm.RevokeCredential, raftfsm.CredentialID("u", raftfsm.SubjectURL))
	b.do(wire.RoleOwner, http.MethodDelete, "/v1/upstreams/u", "")
	if item := b.change(wire.RoleOwner, b.lastRollback(), `{}`).Items[0]; !item.Skipped || len(item.AskedSecrets) > 0 {
		t.Errorf("the rollback reports %+v, want it to skip the server and ask for nothing", item)
	}
}
