package scim

import (
	"strings"
	"testing"
)

const person = `{
	"id": "ac-1", "userName": "Bjensen", "externalId": "Ext", "active": true, "age": 42, "nothing": "",
	"name": {"familyName": "Jensen", "givenName": "Barbara"},
	"emails": [{"type": "work", "value": "bjensen@example.com", "primary": true}, {"type": "home", "value": "babs@jensen.org"}],
	"tags": ["Blue", "green"],
	"meta": {"created": "2026-05-13T04:42:34Z"},
	"urn:ietf:params:scim:schemas:extension:enterprise:2.0:User": {"department": "Tours", "manager": {"value": "ac-2"}}
}`

func TestFilterExpressionsMatchTheExpectedResources(t *testing.T) {
	user, err := parseBody([]byte(person))
	if err != nil {
		t.Fatal(err)
	}
	for filter, want := range map[string]bool{
		`userName eq "bjensen"`:   true,
		`USERNAME  EQ  "bjensen"`: true,
		`urn:ietf:params:scim:schemas:core:2.0:User:userName sw "BJ"`: true,
		`userName ne "bjensen"`:                                false,
		`externalId eq "Ext"`:                                  true,
		`externalId eq "ext"`:                                  false,
		`name.familyName co "ens"`:                             true,
		`name.familyName ew "sen" and not (name.givenName pr)`: false,
		`title pr`:         false,
		`nothing pr`:       false,
		`title eq null`:    true,
		`title ne "x"`:     true,
		`name pr`:          true,
		`active eq true`:   true,
		`active eq False`:  false,
		`active eq "true"`: false,
		`age gt 41 and age ge 42 and age lt 43 and age le 42`: true,
		`age gt 42`:                                                                                  false,
		`userName gt "a" and userName lt "c"`:                                                        true,
		`meta.created gt "2026-05-13T06:00:00+02:00"`:                                                true,
		`meta.created lt "2026-05-13T06:00:00+02:00"`:                                                false,
		`emails eq "babs@jensen.org"`:                                                                true,
		`emails.type eq "home"`:                                                                      true,
		`emails[type eq "work" and value co "@example.com"]`:                                         true,
		`emails[type eq "home" and value co "@example.com"]`:                                         false,
		`emails[type eq "work"].value eq "BJENSEN@example.com"`:                                      true,
		`emails[type eq "home"].value eq "bjensen@example.com"`:                                      false,
		`tags eq "blue"`:                                                                             true,
		`tags[value eq "red"]`:                                                                       false,
		`userName eq "x" and userName eq "x" or active eq true`:                                      true,
		`active eq true or userName eq "x" and userName eq "x"`:                                      true,
		`(active eq true or userName eq "x") and userName eq "x"`:                                    false,
		`urn:ietf:params:scim:schemas:extension:enterprise:2.0:User:department eq "tours"`:           true,
		`urn:ietf:params:scim:schemas:extension:enterprise:2.0:User:manager.value eq "ac-2"`:         true,
		`urn:ietf:params:scim:schemas:extension:enterprise:2.0:User pr`:                              true,
		`userName eq "a \"quoted\" (text]"`:                                                          false,
		strings.Repeat("(", maxFilterDepth) + "active eq true" + strings.Repeat(")", maxFilterDepth): true,
		strings.Repeat("active eq true and ", maxComparisons-1) + "active eq true":                   true,
	} {
		e, err := parseFilter(filter)
		if err != nil {
			t.Errorf("parse the filter %s: %v", filter, err)
		} else if got := e.match(user); got != want {
			t.Errorf("%s: %v, want %v", filter, got, want)
		}
	}
}

func TestInvalidFiltersAreRefused(t *testing.T) {
	for _, filter := range []string{
		``, ` `, `userName`, `userName eq`, `userName eq bjensen`, `userName eq "bjensen`, `userName is "x"`, `userName eq "x" and`,
		`userName eq "x" userName eq "x"`,
		`(userName eq "x"`, `userName eq "x")`, `emails[type eq "work"`, `emails[type eq "work"].`, `emails[].value pr`,
		`not userName eq "x"`, `.a pr`, `a. pr`, `a.b.c pr`,
		`active gt true`, `age co 4`, `title gt null`, `userName eq {}`, `userName eq ["x"]`, `userName eq NaN`, `userName eq "\x"`, `and pr or`,
		strings.Repeat("(", maxFilterDepth+1) + "active eq true" + strings.Repeat(")", maxFilterDepth+1),
		strings.Repeat("a[", maxFilterDepth+1) + "active eq true" + strings.Repeat("]", maxFilterDepth+1),
		strings.Repeat("active eq true and ", maxComparisons) + "active eq true",
		`userName eq "` + strings.Repeat("x", maxFilterBytes) + `"`,
	} {
		if e, err := parseFilter(filter); err == nil {
			t.Errorf("the invalid filter %.80s parsed as %#v", filter, e)
		}
	}
}

func TestParsePathSplitsSchemaAttributeAndSubAttribute(t *testing.T) {
	for text, want := range map[string]path{
		`userName`:        {name: "userName"},
		`name.familyName`: {name: "name", sub: "familyName"},
		`urn:ietf:params:scim:schemas:core:2.0:User:name.familyName`: {name: "name", sub: "familyName"},
		`urn:ietf:params:scim:schemas:core:2.0:User`:                 {},
		`urn:ietf:params:scim:schemas:extension:enterprise:2.0:User`: {name: enterpriseSchema},
		`urn:ietf:params:scim:schemas:extension:enterprise:2.0:User:manager.displayName`: {
			schema: enterpriseSchema, name: "manager", sub: "displayName",
		},
		`urn:ietf:params:scim:schemas:extension:Custom:2.0:User:thing`: {
			schema: "urn:ietf:params:scim:schemas:extension:Custom:2.0:User", name: "thing",
		},
		`urn:example:thing`: {schema: "urn:example", name: "thing"},
	} {
		if got, err := parsePath(text); err != nil || got != want {
			t.Errorf("parsePath(%s) = %+v, %v; want %+v", text, got, err, want)
		}
	}
	for _, text := range []string{
		``, `a b`, `a.`, `.a`, `a:b`, `urn:`, `members[value eq "x"`, `members[value eq "x"]]`, `members[value]`, `a[b pr].c.d`, `"a"`,
	} {
		if got, err := parsePath(text); err == nil {
			t.Errorf("the invalid path %q parsed as %+v", text, got)
		}
	}
}

// FuzzFilter checks that any input is either refused, or parsed into a filter that can be evaluated.
func FuzzFilter(f *testing.F) {
	for _, seed := range []string{
		`userName eq "bjensen"`, `emails[type eq "work" and value co "@example.com"].value sw "b" or not (age ge 4.2e1)`, `title ne null`,
		`urn:ietf:params:scim:schemas:extension:enterprise:2.0:User:manager.value pr`, `meta.created lt "2026-05-13T04:42:34Z"`, "a[b[c pr]",
		"a pr b", `x eq "\u00`,
	} {
		f.Add(seed)
	}
	user, err := parseBody([]byte(person))
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, text string) {
		e, err := parseFilter(text)
		if err != nil {
			if e != nil {
				t.Errorf("parseFilter returned a filter together with the error %v", err)
			}
			return
		}
		if matched := e.match(user); matched == (not{e}).match(user) {
			t.Error("a filter and its negation give the same result")
		}
		e.match(object{})
		e.pinned("userName")
		mentioned(e).has("userName")
	})
}
