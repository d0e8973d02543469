package scim

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func patched(t testing.TB, user, operations string) (object, error) {
	t.Helper()
	o, err := parseBody([]byte(user))
	if err != nil {
		t.Fatal(err)
	}
	body, err := parseBody([]byte(`{"Operations": ` + operations + `}`))
	if err != nil {
		t.Fatal(err)
	}
	list, err := userOperationsOf(body)
	if err != nil {
		t.Fatal(err)
	}
	err = patch(o, list)
	rest, _ := assigned(o).(object)
	return rest, err
}

func TestPatchOperationsProduceTheExpectedResource(t *testing.T) {
	for _, c := range []struct{ name, user, operations, want string }{
		{"add", `{}`, `[{"op": "ADD", "path": "title", "value": "x"}]`, `{"title": "x"}`},
		{"names in any case", `{"userName": "a"}`, `[{"OP": "replace", "PATH": "USERNAME", "Value": "b"}]`, `{"userName": "b"}`},
		{"an empty path", `{}`, `[{"op": "add", "path": "", "value": {"title": "x"}}]`, `{"title": "x"}`},
		{"a part that is new", `{}`, `[{"op": "replace", "path": "name.familyName", "value": "x"}]`, `{"name": {"familyName": "x"}}`},
		{
			"the rest of a complex one stays", `{"name": {"a": "1", "b": "2"}}`, `[{"op": "replace", "value": {"name": {"B": "3"}}}]`,
			`{"name": {"a": "1", "b": "3"}}`,
		},
		{
			"the resource's own schema", `{}`, `[{"op": "add", "path": "urn:ietf:params:scim:schemas:core:2.0:User", "value": {"title": "x"}}]`,
			`{"title": "x"}`,
		},
		{
			"an extension", `{}`, `[{"op": "add", "value": {"urn:e:2.0:User": {"a": "1"}, "urn:e:2.0:User:b": "2"}}]`,
			`{"urn:e:2.0:User": {"a": "1", "b": "2"}}`,
		},
		{
			"empty values remove", `{"a": "1", "b": "2", "c": {"d": "3"}}`, `[{"op": "replace", "value": {"a": "", "b": null, "c": {"d": ""}}}]`,
			`{}`,
		},
		{
			"adding what is there", `{"roles": [{"value": "a"}]}`,
			`[{"op": "add", "path": "roles", "value": [{"value": "a"}, {"value": "b"}]}]`,
			`{"roles": [{"value": "a"}, {"value": "b"}]}`,
		},
		{
			"adding one", `{"roles": [{"value": "a"}]}`, `[{"op": "add", "path": "roles", "value": {"value": "b"}}]`,
			`{"roles": [{"value": "a"}, {"value": "b"}]}`,
		},
		{
			"adding one after the other", `{}`,
			`[{"op": "add", "path": "roles", "value": {"value": "a"}}, {"op": "add", "value": {"roles": {"value": "b"}}}]`,
			`{"roles": [{"value": "a"}, {"value": "b"}]}`,
		},
		{
			"removing what has no value", `{"addresses": [{"type": "home"}, {"type": "work"}]}`,
			`[{"op": "remove", "path": "addresses", "value": [{"type": "home"}]}]`,
			`{"addresses": [{"type": "work"}]}`,
		},
		{
			"replacing all", `{"roles": [{"value": "a"}]}`, `[{"op": "replace", "path": "roles", "value": [{"value": "b"}]}]`,
			`{"roles": [{"value": "b"}]}`,
		},
		{"removing all", `{"roles": [{"value": "a"}]}`, `[{"op": "remove", "path": "roles"}]`, `{}`},
		{
			"removing some by value", `{"roles": [{"value": "a"}, {"value": "b"}]}`,
			`[{"op": "Remove", "path": "roles", "value": [{"$ref": null, "value": "a"}]}]`,
			`{"roles": [{"value": "b"}]}`,
		},
		{"removing none", `{"roles": [{"value": "a"}]}`, `[{"op": "remove", "path": "roles", "value": []}]`, `{"roles": [{"value": "a"}]}`},
		{
			"removing some by filter", `{"emails": [{"type": "work", "value": "a"}, {"type": "home", "value": "b"}]}`,
			`[{"op": "remove", "path": "emails[type eq \"work\"]"}]`,
			`{"emails": [{"type": "home", "value": "b"}]}`,
		},
		{
			"removing what is not there", `{"title": "x"}`,
			`[{"op": "remove", "path": "emails[type eq \"work\"].value"}, {"op": "remove", "path": "name.familyName"}]`,
			`{"title": "x"}`,
		},
		{
			"a value that is made", `{"emails": [{"type": "home", "value": "b"}]}`,
			`[{"op": "replace", "path": "emails[type eq \"work\" and primary eq true].value", "value": "a"}]`,
			`{"emails": [{"type": "home", "value": "b"}, {"type": "work", "primary": true, "value": "a"}]}`,
		},
		{
			"a whole value", `{"emails": [{"type": "work", "value": "a"}]}`,
			`[{"op": "replace", "path": "emails[type eq \"work\"]", "value": {"value": "b"}}]`,
			`{"emails": [{"type": "work", "value": "b"}]}`,
		},
		{
			"a part of all values", `{"emails": [{"value": "a"}, {"value": "b"}]}`,
			`[{"op": "replace", "path": "emails.type", "value": "work"}]`,
			`{"emails": [{"value": "a", "type": "work"}, {"value": "b", "type": "work"}]}`,
		},
		{
			"a manager that was a text", `{"urn:e:2.0:User": {"manager": "m"}}`,
			`[{"op": "add", "path": "urn:e:2.0:User:manager.displayName", "value": "M"}]`,
			`{"urn:e:2.0:User": {"manager": {"value": "m", "displayName": "M"}}}`,
		},
		{"active as text", `{}`, `[{"op": "Replace", "path": "active", "value": "fAlse"}]`, `{"active": false}`},
		{"active as array", `{}`, `[{"op": "replace", "value": {"Active": [false]}}]`, `{"active": false}`},
		{
			"active that says nothing", `{}`,
			`[{"op": "replace", "path": "active", "value": false}, {"op": "replace", "path": "active", "value": ""}, {"op": ` +
				`"remove", "path": "active"}]`,
			`{"active": false}`,
		},
		{
			"what is not to be set", `{}`,
			`[{"op": "replace", "value": {"id": "x", "meta": {}, "groups": [1], "schemas": [], "password": "p", "not a name": 1, "a.b.c": 1}},
				{"op": "add", "path": "password", "value": "p"}]`,
			`{}`,
		},
	} {
		got, err := patched(t, c.user, c.operations)
		if err != nil {
			t.Errorf("%s: the patch failed: %v", c.name, err)
			continue
		}
		wantJSON(t, c.name, got, c.want)
	}
}

func TestInvalidPatchesAreRefused(t *testing.T) {
	for operation, want := range map[string]string{
		`1`:                           invalidSyntax,
		`{"path": "a", "value": 1}`:   invalidSyntax,
		`{"op": "move", "path": "a"}`: invalidSyntax,
		`{"op": "add", "path": "a b", "value": 1}`:                                                invalidPath,
		`{"op": "add", "path": 1, "value": 1}`:                                                    invalidPath,
		`{"op": "add", "path": "active.x", "value": 1}`:                                           invalidPath,
		`{"op": "add", "value": "a"}`:                                                             invalidValue,
		`{"op": "replace"}`:                                                                       invalidValue,
		`{"op": "replace", "path": "active", "value": "maybe"}`:                                   invalidValue,
		`{"op": "replace", "path": "active", "value": [false, true]}`:                             invalidValue,
		`{"op": "add", "path": "title", "value": "` + strings.Repeat("x", 2*maxUserBytes) + `"}`:  invalidValue,
		`{"op": "remove"}`:                                                                        noTarget,
		`{"op": "replace", "path": "emails[type eq \"a\" or type eq \"b\"].value", "value": "x"}`: noTarget,
		`{"op": "replace", "path": "id", "value": "x"}`:                                           mutability,
		`{"op": "add", "path": "groups", "value": [{"value": "x"}]}`:                              mutability,
	} {
		_, err := patched(t, `{"userName": "a"}`, `[`+operation+`]`)
		var f *failure
		if !errors.As(err, &f) || f.scimType != want {
			t.Errorf("%.80s: %v, want %s", operation, err, want)
		}
		// An invalid operation must not prevent a deactivation in the same patch, whichever comes first.
		const end = `{"op": "replace", "path": "active", "value": "False"}`
		for _, operations := range []string{operation + "," + end, end + "," + operation} {
			got, err := patched(t, `{"userName": "a"}`, `[`+operations+`]`)
			if active, said := got["active"]; err == nil || !said || active != false {
				t.Errorf("%.80s: got %v, %v; want a deactivated user and an error", operations, got, err)
			}
		}
	}
}

// A small SCIM patch can copy one value into thousands of list elements. The server must refuse it before allocating the huge result.
func TestSmallSCIMPatchThatWouldBuildAHugeResourceIsRefusedEarly(t *testing.T) {
	elements := `"list": [` + strings.TrimSuffix(strings.Repeat(`{"a": 1},`, 2000), ",") + `]`
	var operations, attributes []string
	for i := range maxOperations {
		value := strings.Repeat("x", 8000)
		operations = append(operations, fmt.Sprintf(`{"op": "add", "path": "list.x%d", "value": "%s"}`, i, value))
		attributes = append(attributes, fmt.Sprintf(`"list.x%d": "%s"`, i, value))
	}
	if _, err := patched(t, `{`+elements+`}`, `[`+strings.Join(operations, ",")+`]`); err == nil {
		t.Error("operations that grow a user to many megabytes were accepted")
	}
	if _, err := patched(t, `{}`, `[{"op": "add", "value": {`+elements+`,`+strings.Join(attributes, ",")+`}}]`); err == nil {
		t.Error("attributes that grow a user to many megabytes were accepted")
	}
}

// FuzzPatch checks that the stored record stays valid and within its size limits after any patch.
func FuzzPatch(f *testing.F) {
	for _, seed := range []string{
		`{"Operations": [{"op": "replace", "value": {"active": false, "name.familyName": "x"}}]}`,
		`{"Operations": [{"op": "Remove", "path": "emails[type eq \"work\"]", "value": [{"$ref": null, "value": "id"}]},
			{"op": "add", "path": "emails[type eq \"x\"].value", "value": "y"}]}`,
		`{"Operations": [{"op": "add", "path": "urn:ietf:params:scim:schemas:extension:enterprise:2.0:User:manager.value", "value": {"a": ` +
			`[1, null]}}]}`,
		`{"Operations": [{"op": "replace", "path": "externalId", "value": ""}, {"op": "replace", "value": {"userName": "\u0000"}}]}`,
		`{"Operations": [{"op": "remove", "path": "members[value eq \"a\" or value eq \"b\"]"}, {"op": "replace", "path": ` +
			`"members", "value": [{"value": "c"}]}]}`,
	} {
		f.Add(seed)
	}
	idp := &raftfsm.IdentityProvider{Name: "corp"}
	f.Fuzz(func(t *testing.T, text string) {
		body, err := parseBody([]byte(text))
		if err != nil {
			return
		}
		operations, err := userOperationsOf(body)
		if err != nil {
			return
		}
		user, err := parseBody([]byte(person))
		if err != nil {
			t.Fatal(err)
		}
		if patch(user, operations) == nil {
			var a raftfsm.SCIMUser
			if fill(&a, idp, user) == nil {
				wantStorable(t, &a)
			}
		}
		change := groupChange{group: raftfsm.Group{Name: "g"}}
		for _, v := range operations {
			if op, err := parseOperation(v); err == nil {
				_ = change.apply(op)
			}
		}
		if change.group.Name == "" || !isValidName(change.group.Name) {
			t.Errorf("the patch produced the invalid group name %q", change.group.Name)
		}
		change.members.commands("g", nil)
	})
}

func wantStorable(t *testing.T, a *raftfsm.SCIMUser) {
	t.Helper()
	if len(a.Attributes) > maxUserBytes || (a.Attributes != nil && !jsontext.Value(a.Attributes).IsValid()) {
		t.Errorf("the attributes are too large or not JSON (%d bytes): %.200s", len(a.Attributes), a.Attributes)
	}
	if a.UserName == "" || !isValidName(a.UserName) || !isValidName(a.ExternalID) || (a.User == "") != (a.ExternalID == "") {
		t.Errorf("the account %+v has an invalid name, externalId or user", a)
	}
	again := raftfsm.SCIMUser{}
	if err := fill(&again, &raftfsm.IdentityProvider{Name: "corp"}, attributesOf(a)); err != nil ||
		string(again.Attributes) != string(a.Attributes) {
		t.Errorf("the attributes change when they are stored again (err %v):\n%s\n%s", err, a.Attributes, again.Attributes)
	}
}
