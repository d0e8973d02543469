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

func TestReplacingAResourceReportsRemovedSettingsAndOverwrittenSecrets(t *testing.T) {
	const provider, stored = "issuer: 'https://a.example', clientID: a, ", "clientSecret: {set: true}"
	for _, c := range []struct {
		kind                                           Kind
		stored, document, result, removed, overwritten string
	}{
		{KindAgent, "roles: [a]", "", "", "roles", ""},
		{KindAgent, "limits: {atOnce: 1, perDay: 2}", "limits: {atOnce: 3}", "limits: {atOnce: 3}", "limits.perDay", ""},
		{KindRedaction, "classes: [card], action: mask", "classes: [card, iban]", "classes: [card, iban], action: mask", "", ""},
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

func TestSettingsOmittedFromADocumentAreReportedAsRemoved(t *testing.T) {
	const public = "publicURL: 'https://a.example', "
	for _, c := range []struct{ before, after, want string }{
		{"", "podVoters: 5", ""},
		{"podVoters: 3", "podVoters: 0", ""},
		{public + "protectedUsers: true, clientDocuments: false", "podVoters: 5", "clientDocuments protectedUsers publicURL"},
		{"protectedLabels: [env]", "protectedLabels: []", "protectedLabels"},
		{"secretPaths: {crm: [kv/a], hr: [kv/b]}", "secretPaths: {crm: [kv/a, kv/c]}", "secretPaths.hr"},
		{public + "approvalWebhook: {set: true}", public + "approvalWebhook: {valueFrom: {env: HOOK}}", ""},
		{public + "approvalWebhook: {set: true}", public, "approvalWebhook"},
	} {
		before, after := resourceWithSpec(t, KindCluster, c.before), resourceWithSpec(t, KindCluster, c.after)
		if got := strings.Join(Replacement{before, after, after}.RemovedSettings(), " "); got != c.want {
			t.Errorf("{%s} after {%s} removes %q, want %q", c.after, c.before, got, c.want)
		}
	}
}

func TestReplacingAResourceReportsDroppedListItemsButNotEditedOnes(t *testing.T) {
	const (
		first, second = "{roles: [a], tools: [u/a]}", "{roles: [a], tools: [u/b], prompts: [u/p]}"
		limited       = "allow: [{roles: [a], tools: [u/a], arguments: {m: {max: 1}, n: {max: 1}}}]"
		patterns      = "patterns: [{name: a, expression: x}, {name: b, expression: y}]"
	)
	allow := func(rules ...string) string { return "allow: [" + strings.Join(rules, ", ") + "]" }
	owners := func(list string) string {
		return "issuer: 'https://a.example', clientID: a, admins: {owner: " + list + "}"
	}
	for _, c := range []struct {
		kind                Kind
		before, after, want string
	}{
		{KindIdentityProvider, owners("['user:a', 'user:b']"), owners("['user:b']"), `"user:a" from admins.owner`},
		{KindIdentityProvider, owners("['user:a']"), owners("['user:b']"), `"user:a" from admins.owner`},
		{KindRole, "groups: ['p#R&D', 'p#b', 'p#c']", "groups: ['p#c']", `"p#R&D", "p#b" from groups`},
		{KindAgent, "roles: [a, b]", "roles: [c, b, a]", ""},
		{KindRedaction, patterns, "patterns: [{name: b, expression: z}, {name: c, expression: x}]", ""},
		{KindRedaction, patterns, "patterns: [{name: b, expression: z}]", `{"name":"a","expression":"x"} from patterns`},
		{KindPolicy, allow(first, second), allow(second, first), ""},
		{KindPolicy, allow(first), allow("{roles: [a], tools: [u/c]}"), ""},
		{KindPolicy, allow(first), allow("{roles: [c], tools: [u/c]}"), `{"roles":["a"],"tools":["u/a"]} from allow`},
		{KindPolicy, allow(first, second), allow(strings.Replace(second, "u/b", "u/c", 1)), `{"roles":["a"],"tools":["u/a"]} from allow`},
		{KindPolicy, allow(second, "{roles: [a, b], tools: [u/a]}"), allow(first, second), `"b" from allow.1.roles`},
		{KindPolicy, limited, strings.ReplaceAll(limited, "1", "2"), ""},
		{KindPolicy, limited, strings.Replace(limited, ", n: {max: 1}", "", 1), "allow.0.arguments.n"},
	} {
		before, after := resourceWithSpec(t, c.kind, c.before), resourceWithSpec(t, c.kind, c.after)
		if got := strings.Join(Replacement{before, after, after}.RemovedSettings(), "; "); got != c.want {
			t.Errorf("{%s} after {%s} removes %q, want %q", c.after, c.before, got, c.want)
		}
	}
}
