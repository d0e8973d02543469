package manifest

import (
	"strings"
	"testing"
)

func resourceWithSpec(t *testing.T, k Kind, fields string) Resource {
	t.Helper()
	documents, err := ParseYAML("", []byte("{apiVersion: sallyport/v1, kind: "+string(k)+", metadata: {name: default}, spec: {"+fields+"}}"))
	if err != nil {
		t.Fatal(err)
	}
	return documents[0].Resource
}

func TestReplacementTellsRemovalsFromDefaultsAndNewValues(t *testing.T) {
	const provider, stored = "issuer: 'https://a.example', clientID: a, ", "clientSecret: {set: true}"
	for _, c := range []struct {
		kind                                           Kind
		stored, document, result, removed, overwritten string
	}{
		{KindAgent, "roles: [a]", "", "", "roles", ""},
		{KindAgent, "limits: {atOnce: 1, perDay: 2}", "limits: {atOnce: 3}", "limits: {atOnce: 3}", "limits.perDay", ""},
		{KindRedaction, "classes: [card], action: mask", "classes: [iban]", "classes: [iban], action: mask", "", ""},
		{KindRedaction, "classes: [card], action: hash", "classes: [card]", "classes: [card], action: mask", "action", ""},
		{KindIdentityProvider, provider + "scopes: [a], admins: {owner: ['user:a']}", provider, provider, "admins scopes", ""},
		{KindIdentityProvider, provider + stored, provider + stored, provider + stored, "", ""},
		{KindIdentityProvider, provider + stored, provider, provider, "clientSecret", ""},
		{KindIdentityProvider, provider, provider + "clientSecret: new", provider + stored, "", ""},
		{KindIdentityProvider, provider + stored, provider + "clientSecret: new", provider + stored, "", "spec.clientSecret"},
	} {
		r := Replacement{resourceWithSpec(t, c.kind, c.stored), resourceWithSpec(t, c.kind, c.document), resourceWithSpec(t, c.kind, c.result)}
		removed, overwritten := strings.Join(r.RemovedSettings(), " "), strings.Join(r.OverwrittenSecrets(), " ")
		if removed != c.removed || overwritten != c.overwritten {
			t.Errorf("{%s} over {%s} removes %q and overwrites %q, want %q and %q",
				c.document, c.stored, removed, overwritten, c.removed, c.overwritten)
		}
	}
}

func TestRemovedSettingsAreThoseThatADocumentOmits(t *testing.T) {
	const public = "publicURL: 'https://a.example', "
	for _, c := range []struct{ before, after, want string }{
		{"", "podVoters: 5", ""},
		{"podVoters: 3", "podVoters: 0", ""},
		{public + "protectedUsers: true, clientDocuments: false", "podVoters: 5", "clientDocuments protectedUsers publicURL"},
		{"protectedLabels: [env]", "protectedLabels: []", "protectedLabels"},
		{"secretPaths: {crm: [kv/a], hr: [kv/b]}", "secretPaths: {crm: [kv/c]}", "secretPaths.hr"},
		{public + "approvalWebhook: {set: true}", public + "approvalWebhook: {valueFrom: {env: HOOK}}", ""},
		{public + "approvalWebhook: {set: true}", public, "approvalWebhook"},
	} {
		before, after := resourceWithSpec(t, KindCluster, c.before), resourceWithSpec(t, KindCluster, c.after)
		if got := strings.Join(Replacement{before, after, after}.RemovedSettings(), " "); got != c.want {
			t.Errorf("{%s} after {%s} removes %q, want %q", c.after, c.before, got, c.want)
		}
	}
}
