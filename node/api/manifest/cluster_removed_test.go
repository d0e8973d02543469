package manifest

import (
	"strings"
	"testing"
)

func TestRemovedSettingsAreThoseThatADocumentOmits(t *testing.T) {
	parse := func(fields string) ClusterSpec {
		documents, err := ParseYAML("", []byte("{apiVersion: sallyport/v1, kind: Cluster, metadata: {name: default}, spec: {"+fields+"}}"))
		if err != nil {
			t.Fatal(err)
		}
		return documents[0].Resource.(*Cluster).Spec
	}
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
		if got := strings.Join(parse(c.before).RemovedBy(parse(c.after)), " "); got != c.want {
			t.Errorf("{%s} after {%s} removes %q, want %q", c.after, c.before, got, c.want)
		}
	}
}
