package manifest

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

const designExample = `apiVersion: sallyport/v1
kind: Upstream
metadata: {name: accounting, labels: {team: finance}}
spec:
  url: https://accounting.example/mcp     # plain http only to loopback
  userData: true
  allowService: true
  timeout: 30s
  credential:
    grant: client_credentials
    issuer: https://login.example
    clientID: sallyport
    clientSecret: {valueFrom: {env: ACCOUNTING_SECRET}}
    scopes: [ledger.read]
---
apiVersion: sallyport/v1
kind: Agent
metadata: {name: FinanceAgent}
spec: {roles: [finance]}
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: finance}
spec:
  cedar: |
    permit (principal in Role::"finance", action == Action::"tools/call", resource == Tool::"accounting/query_ledger")
      when { context.arguments has limit && context.arguments.limit <= 1000 };
---
apiVersion: sallyport/v1
kind: IdentityProvider
metadata: {name: corp}
spec:
  issuer: https://login.example
  clientID: sallyport
  clientSecret: {valueFrom: {env: CORP_SECRET}}
  audiences: [https://gateway.example]
  claims: {groups: groups}
---
apiVersion: sallyport/v1
kind: Cluster
metadata: {name: default}
spec: {publicURL: https://gateway.example}     # issuer, callback base and audience, the same on every node
---
# nothing
`

func TestParseYAMLReadsValidDocuments(t *testing.T) {
	documents, err := ParseYAML("f.yaml", []byte(designExample))
	if err != nil {
		t.Fatal(err)
	}
	if len(documents) != 5 {
		t.Fatalf("got %d documents, want 5", len(documents))
	}
	u, ok := documents[0].Resource.(*Upstream)
	if !ok || u.Metadata.Name != "accounting" || u.Metadata.Labels["team"] != "finance" || !u.Spec.UserData ||
		u.Spec.Credential.Scopes[0] != "ledger.read" {
		t.Errorf("parsed upstream = %+v, want the document's name, label, userData and scope", documents[0].Resource)
	}
	if c := u.Spec.Credential.ClientSecret; !c.Given() || !c.Value().Empty() || c.unresolved().Env != "ACCOUNTING_SECRET" {
		t.Error("the client secret is not an unresolved reference to ACCOUNTING_SECRET")
	}
	if a, ok := documents[1].Resource.(*Agent); !ok || a.Spec.Roles[0] != "finance" || documents[1].At != "f.yaml:16" {
		t.Errorf("the agent at %s is %+v, want role finance at f.yaml:16", documents[1].At, documents[1].Resource)
	}
	if c, ok := documents[2].Resource.(*Policy); !ok || !strings.HasPrefix(c.Spec.Cedar, "permit (") ||
		!strings.HasSuffix(c.Spec.Cedar, "};\n") {
		t.Errorf("parsed policy = %+v, want the whole Cedar text", documents[2].Resource)
	}
}

func TestParseYAMLAcceptsJSON(t *testing.T) {
	documents, err := ParseYAML("f.json", []byte(`{"apiVersion": "sallyport/v1", "kind": "Agent", "metadata": {"name": "A"}}`))
	if err != nil || len(documents) != 1 {
		t.Fatalf("Parse = %v, %v, want one document", documents, err)
	}
}

// A YAML scalar is parsed as the type of its destination field, whether or not it is quoted.
func TestYAMLScalarsAreParsedAsTheTypeOfTheirField(t *testing.T) {
	documents, err := ParseYAML("f", []byte(`apiVersion: sallyport/v1
kind: Upstream
metadata: {name: u, labels: {cost-center: 0420, version: 1.10}}
spec:
  url: https://u.example
  userData: "false"
  timeout: 90s
  limits: &few {perMinute: "100"}
  toolLimits: {1: *few}
  onStale: {serve: 1h}
  credential:
    grant: static
    header: {name: X-Key, value: 00123456789}
`))
	if err != nil {
		t.Fatal(err)
	}
	u := documents[0].Resource.(*Upstream)
	labels, s := u.Metadata.Labels, u.Spec
	if labels["cost-center"] != "0420" || labels["version"] != "1.10" || s.Limits.PerMinute != 100 || s.ToolLimits["1"] != s.Limits {
		t.Errorf("parsed upstream = %+v, want its labels and limits as written", u)
	}
	if key := s.Credential.Header.Value.Value().ExposeString(); key != "00123456789" {
		t.Errorf("the key is %q, want 00123456789", key)
	}
}

// `sallyport get -o json` wraps several resources in {"items": [...]}. That output must be valid input for `sallyport apply`.
func TestParseAcceptsResourceLists(t *testing.T) {
	const agent = `{"apiVersion": "sallyport/v1", "kind": "Agent", "metadata": {"name": "%s", "created": "2026-01-02T03:04:05Z"}, "spec": {}}`
	list := "{\"items\": [" + fmt.Sprintf(agent, "A0")
	for i := range 2000 {
		list += ",\n" + fmt.Sprintf(agent, fmt.Sprintf("A%d", i+1))
	}
	documents, err := ParseYAML("f", []byte(list+"]}"))
	if err != nil || len(documents) != 2001 || documents[2000].At != "f:2001" {
		t.Errorf("parsed %d documents (err %v), want 2001 with their positions", len(documents), err)
	}
	_, err = ParseYAML("f", []byte("{\"items\": [\n{\"token\": \"gt-1\"}]}"))
	if err == nil || !strings.HasPrefix(err.Error(), "f:2:1: is not a Sallyport resource") {
		t.Errorf("parsing a list of non-resources = %v, want \"is not a Sallyport resource\" at f:2:1", err)
	}
}

func TestParseYAMLRefusesInvalidDocuments(t *testing.T) {
	agent := "apiVersion: sallyport/v1\nkind: Agent\nmetadata: {name: A}\n"
	upstream := "apiVersion: sallyport/v1\nkind: Upstream\nmetadata: {name: u}\nspec:\n  url: https://u.example\n"
	policy := "apiVersion: sallyport/v1\nkind: Policy\nmetadata: {name: p}\nspec:\n"
	tests := map[string]struct{ text, want string }{
		"unknown field": {upstream + "  urls: x\n", "f:6:3: spec.urls: unknown field"},
		"unknown field deep": {
			upstream + "  credential:\n    grant: static\n    header: {nam: x}\n", "f:8:14: spec.credential.header.nam: unknown field",
		},
		"field of another": {
			upstream + "  credential: {grant: none, reuse: strict}\n", "f:6:29: spec.credential.reuse: belongs to grant: authorization_code",
		},
		"duplicate key":    {upstream + "  url: https://v.example\n", "f:6:3: "},
		"text for bool":    {upstream + "  insecure: \"yes\"\n", "f:6:3: spec.insecure: must be true or false, not a string"},
		"yes is a text":    {upstream + "  insecure: yes\n", "spec.insecure: must be true or false, not a string"},
		"fraction":         {upstream + "  limits: {perMinute: 1.5}\n", "spec.limits.perMinute: must be a whole number"},
		"mapping for list": {agent + "spec: {roles: {a: b}}\n", "f:4:8: spec.roles: must be a list, not a mapping"},
		"list for mapping": {agent + "spec: [a]\n", "f:4:1: spec: must be a mapping, not a list"},
		"two sources": {
			upstream + "  credential: {grant: static, header: {name: X, value: {valueFrom: {env: A, file: B}}}}\n",
			"valueFrom must have exactly one of env, file and vault",
		},
		"no unit":                 {upstream + "  timeout: 30\n", `f:6:3: spec.timeout: "30" has no unit: write 30s`},
		"bad duration":            {upstream + "  timeout: soon\n", `f:6:3: spec.timeout: "soon" is not a duration`},
		"on stale":                {upstream + "  onStale: {server: 1m}\n", "spec.onStale: must be refuse or {serve: DURATION}"},
		"no such kind":            {"apiVersion: sallyport/v1\nkind: agent\n", `kind "agent" must be written Agent`},
		"other version":           {"apiVersion: sallyport/v2\nkind: Agent\n", `f:1:1: apiVersion: is "sallyport/v2"`},
		"no document":             {"mcpServers: {}\n", "is not a Sallyport resource"},
		"a text":                  {"hello\n", "f:1:1: must be a mapping, not a string"},
		"not a valid header name": {"apiVersion: sallyport/v1\nkind: Agent\nmetadata: {}\n", "f:3:1: metadata.name: is missing"},
		"same name twice":         {agent + "---\n" + agent, "f:7:12: metadata.name: Agent A is already declared at f:1"},
		"tag":                     {agent + "spec: {roles: [!!str 1]}\n", "f:4:16: tags are not supported"},
		"complex key":             {"? [a]\n: b\n", "f:1:1: complex keys are not supported"},
		"not a number":            {agent + "spec: .nan\n", "f:4:"},
		"syntax":                  {agent + "spec: {roles: [\n", "f:"},
		"tab":                     {agent + "spec:\n\troles: []\n", "f:5:1: "},
		"deep flow":               {strings.Repeat("[", 100000), "f:1:33: is nested more than 32 deep"},
		"deep mappings":           {strings.Repeat("{a: ", 100000), "is nested more than 32 deep"},
		"deep sequences":          {strings.Repeat("- ", 100000) + "a", "is nested more than 32 deep"},
		"deep blocks":             {deepBlocks(100), "is nested more than 32 deep"},
		"many keys":               {manyKeys(20000), "the document is too large"},
		"empty policy":            {policy + "  cedar: ''\n", "f:4:1: spec: is empty"},
		"grant of nobody": {
			upstream + "  credential: {grant: implicit}\n",
			`f:6:16: spec.credential.grant: "implicit" does not exist: ` +
				`use none, static, client_credentials, authorization_code, token_exchange, jwt_bearer_obo, id_jag, assertion, ` +
				`aws_sigv4 or google_id_token`,
		},
		"grace without quotes": {
			upstream + "  credential: {grant: authorization_code, reuse: [grace]}\n",
			`f:6:43: spec.credential.reuse: must be strict, "grace: DURATION" (in quotes)`,
		},
		"name of a cluster": {
			"apiVersion: sallyport/v1\nkind: Cluster\nmetadata: {name: other}\n",
			`f:3:12: metadata.name: "other" is not allowed: the only Cluster resource must be named default`,
		},
		"claims of an IdP": {
			"apiVersion: sallyport/v1\nkind: IdentityProvider\nmetadata: {name: i}\nspec: {issuer: https://i, clientID: c, claims: {group: g}}\n",
			"f:4:49: spec.claims.group: unknown field",
		},
		"two problems, both":    {agent + "spec: {roles: ['1', '2']}\n", "f:4:21: spec.roles.1"},
		"two documents, first":  {agent + "spec: {role: [a]}\n---\n" + upstream + "  urls: x\n", "f:4:8: spec.role: unknown field"},
		"two documents, second": {agent + "spec: {role: [a]}\n---\n" + upstream + "  urls: x\n", "f:11:3: spec.urls: unknown field"},
		"invalid UTF-8":         {agent + "spec: {roles: [\"\xff\"]}\n", "f:"},
		"large integer":         {agent + "spec: {roles: [99999999999999999999999999]}\n", "f:4:16"},
		"a secret is not quoted": {
			upstream + "  credential: {grant: static, header: {name: X, value: [hunter2]}}\n", "spec.credential.header.value: must be a string",
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			_, err := ParseYAML("f", []byte(test.text))
			var problems Problems
			if !errors.As(err, &problems) || !strings.Contains(err.Error(), test.want) {
				t.Fatalf("got %v, want %q", err, test.want)
			}
			if strings.Contains(err.Error(), "hunter2") {
				t.Errorf("the error quotes a secret: %v", err)
			}
			for _, p := range problems {
				if p.At == "" || p.Message == "" {
					t.Errorf("problem %+v lacks a position or a message", p)
				}
			}
		})
	}
}

func deepBlocks(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "%sa:\n", strings.Repeat(" ", i))
	}
	return b.String()
}

func manyKeys(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "k%d: v\n", i)
	}
	return b.String()
}

func FuzzParseYAML(f *testing.F) {
	for document := range strings.SplitSeq(designExample, "---\n") {
		f.Add(document)
	}
	f.Add("apiVersion: sallyport/v1\nkind: Upstream\nmetadata: {name: u}\n" +
		"spec: {url: http://127.0.0.1:1, onStale: {serve: 1m}, credential: {grant: static, header: {name: A, value: b c}}}")
	f.Add("{\"apiVersion\": \"sallyport/v1\", \"kind\": \"Agent\"}")
	f.Add("a: &a [x]\nb: *a\n")
	f.Add("- |\n  x\n- >-\n  y\n- 'z'\n- \"\\u0041\"\n")
	f.Fuzz(func(t *testing.T, text string) {
		documents, err := ParseYAML("f", []byte(text))
		if err != nil {
			return
		}
		for _, d := range documents {
			body, err := Reveal(d.Resource)
			if err != nil {
				t.Fatalf("%s is accepted but cannot be encoded: %v", d.At, err)
			}
			again, err := Decode(body)
			if err != nil {
				t.Fatalf("%s is accepted, but refused after encoding: %v\n%s", d.At, err, body)
			}
			if problems := again.Validate(); len(problems) > 0 {
				t.Fatalf("%s changed its meaning when written: %v\n%s", d.At, problems, body)
			}
		}
	})
}
