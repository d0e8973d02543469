package scim

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type unread struct{ t *testing.T }

func (u unread) Read([]byte) (int, error) {
	u.t.Error("the body of an unauthenticated request was read")
	return 0, io.EOF
}

func TestUnauthenticatedRequestsAreRefusedWithoutDetail(t *testing.T) {
	f := newFixture(t)
	answers := map[string]bool{}
	for _, c := range [][2]string{
		{"corp", ""},
		{"corp", "Bearer "},
		{"corp", "Bearer wrong"},
		{"corp", "Basic " + token},
		{"corp", "wrong"},
		{"unprovisioned", ""},
		{"nobody", "Bearer " + token},
		{"unprovisioned", "Bearer " + token},
		{"unprovisioned", "Bearer "},
		{"", "Bearer " + token},
	} {
		r := httptest.NewRequest("POST", "/idp/"+c[0]+"/scim/v2/Users", unread{t})
		r.Header.Set("Authorization", c[1])
		w := httptest.NewRecorder()
		f.server.ServeHTTP(w, r)
		if w.Code != http.StatusUnauthorized || w.Header().Get("WWW-Authenticate") != "Bearer" {
			t.Errorf("credential %q: response = %d with headers %v, want 401 with a Bearer challenge", c, w.Code, w.Header())
		}
		answers[w.Body.String()] = true
	}
	if len(answers) != 1 {
		t.Errorf("the refusals differ and so reveal their cause: %v", answers)
	}
}

func TestSCIMTokenIsAcceptedWithOrWithoutTheBearerPrefix(t *testing.T) {
	f := newFixture(t)
	for _, header := range []string{"bearer " + token, token} {
		f.want(http.StatusOK, "GET", "/Users", "", "Authorization", header)
	}
}

func TestIdentityProvidersCannotAccessEachOthersSCIMResources(t *testing.T) {
	f := newFixture(t)
	bob := f.user("bob")
	group, _ := f.want(http.StatusCreated, "POST", "/Groups", `{"displayName": "g", "members": [{"value": "`+bob+`"}]}`)["id"].(string)
	const other = "/idp/other/scim/v2"
	for _, path := range []string{"/Users/" + bob, "/Groups/" + group} {
		for method, body := range map[string]string{
			"GET": "", "DELETE": "", "PUT": `{"userName": "x", "displayName": "x"}`, "PATCH": deactivation,
		} {
			f.want(http.StatusNotFound, method, other+path, body)
		}
	}
	for _, query := range []string{
		"/Users", "/Groups", `/Users?filter=id%20eq%20%22` + bob + `%22`,
		`/Users?filter=userName%20eq%20%22bob%22`, `/Groups?filter=displayName%20pr`,
	} {
		if got := f.want(http.StatusOK, "GET", other+query, ""); got["totalResults"] != 0.0 {
			t.Errorf("%s: got %v, want no results", query, got)
		}
	}
	theirs, _ := f.want(http.StatusCreated, "POST", other+"/Groups", `{"displayName": "g", "members": [{"value": "`+bob+`"}]}`)["id"].(string)
	if members := f.Read().Members(theirs); len(members) != 0 {
		t.Errorf("the group has %d members from another provider, want 0", len(members))
	}
	f.wantEnded()
}

func TestInvalidRequestsAreRefused(t *testing.T) {
	f := newFixture(t)
	bob := f.user("bob")
	group, _ := f.want(http.StatusCreated, "POST", "/Groups", `{"displayName": "g"}`)["id"].(string)
	f.want(http.StatusCreated, "POST", "/Groups", `{"displayName": "h"}`)
	patch := func(operation string) string { return `{"Operations": [` + operation + `]}` }
	many := strings.TrimSuffix(strings.Repeat(`{"op": "add", "path": "title", "value": "x"},`, maxOperations+1), ",")
	var attributes, members []string
	for i := range 100 {
		attributes = append(attributes, fmt.Sprintf(`"x%d": 1`, i))
	}
	wide := `{"op": "add", "value": {` + strings.Join(attributes, ",") + `}}`
	for i := range maxMemberChanges + 1 {
		members = append(members, fmt.Sprintf(`{"value": "%d"}`, i))
	}
	for _, c := range []struct {
		status             int
		scimType           string
		method, path, body string
	}{
		{400, invalidSyntax, "POST", "/Users", `{"userName": "a"`},
		{400, invalidSyntax, "POST", "/Users", `[]`},
		{400, invalidSyntax, "POST", "/Users", `null`},
		{400, invalidSyntax, "POST", "/Users", `{"userName": "a", "userName": "b"}`},
		{400, invalidSyntax, "POST", "/Users", `{"userName": "a", "username": "b"}`},
		{400, invalidSyntax, "POST", "/Users", `{"userName": "a", "x": ` + strings.Repeat("[", maxDepth) + strings.Repeat("]", maxDepth) + `}`},
		{413, "", "POST", "/Users", `{"userName": "` + strings.Repeat("a", maxBodyBytes) + `"}`},
		{400, invalidValue, "POST", "/Users", `{}`},
		{400, invalidValue, "POST", "/Users", `{"userName": 1}`},
		{400, invalidValue, "POST", "/Users", `{"userName": "a\u0000"}`},
		{400, invalidValue, "POST", "/Users", `{"userName": "a", "externalId": "\u0000"}`},
		{400, invalidValue, "POST", "/Users", `{"userName": "a", "active": "maybe"}`},
		{400, invalidValue, "POST", "/Users", `{"userName": "a", "title": "` + strings.Repeat("x", maxUserBytes) + `"}`},
		{409, uniqueness, "POST", "/Users", `{"userName": "BOB"}`},
		{409, uniqueness, "POST", "/Users", `{"userName": "a", "externalId": "x-bob"}`},
		{400, invalidValue, "PUT", "/Users/" + bob, `{"displayName": "a"}`},
		{400, invalidValue, "PATCH", "/Users/" + bob, patch(`{"op": "remove", "path": "userName"}`)},
		{400, tooMany, "PATCH", "/Users/" + bob, patch(many)},
		{400, tooMany, "PATCH", "/Users/" + bob, patch(strings.TrimSuffix(strings.Repeat(wide+",", maxChanges/100+1), ","))},
		{400, invalidSyntax, "PATCH", "/Users/" + bob, `{}`},
		{404, "", "PATCH", "/Users/nobody", deactivation},
		{404, "", "DELETE", "/Users/nobody", ``},
		{400, invalidValue, "POST", "/Groups", `{}`},
		{409, uniqueness, "POST", "/Groups", `{"displayName": "g"}`},
		{409, uniqueness, "PUT", "/Groups/" + group, `{"displayName": "h"}`},
		{400, invalidValue, "POST", "/Groups", `{"displayName": "x", "members": ["` + bob + `"]}`},
		{400, tooMany, "PATCH", "/Groups/" + group, patch(`{"op": "add", "path": "members", "value": [` + strings.Join(members, ",") + `]}`)},
		{400, invalidFilter, "PATCH", "/Groups/" + group, patch(`{"op": "remove", "path": "members[display co \"b\"]"}`)},
		{400, invalidPath, "PATCH", "/Groups/" + group, patch(`{"op": "remove", "path": "members.value"}`)},
		{400, noTarget, "PATCH", "/Groups/" + group, patch(`{"op": "remove"}`)},
		{404, "", "DELETE", "/Groups/nobody", ``},
		{400, invalidFilter, "GET", "/Users?filter=userName", ``},
		{400, invalidSyntax, "GET", "/Users?filter=userName%20eq%20%22a;b%22;", ``},
		{400, invalidValue, "GET", "/Users?startIndex=one", ``},
		{400, invalidValue, "GET", "/Users?attributes=a..b", ``},
		{501, "", "GET", "/Users?sortBy=userName", ``},
		{501, "", "POST", "/Bulk", `{}`},
		{501, "", "GET", "/Me", ``},
		{501, "", "POST", "/Users/.search", `{}`},
		{501, "", "POST", "/.search", `{}`},
		{405, "", "DELETE", "/Users", ``},
		{405, "", "POST", "/Users/" + bob, `{}`},
		{405, "", "POST", "/Schemas", `{}`},
		{403, "", "GET", "/Schemas?filter=id%20pr", ``},
		{404, "", "GET", "/Schemas/urn:x", ``},
		{404, "", "GET", "/Things", ``},
		{404, "", "GET", "", ``},
	} {
		got := f.want(c.status, c.method, c.path, c.body)
		scimType, _ := got["scimType"].(string)
		if scimType != c.scimType || got["status"] != strconv.Itoa(c.status) || got["detail"] == "" {
			t.Errorf("%s %s %.80s: got %v, want status %d, scimType %q and a detail", c.method, c.path, c.body, got, c.status, c.scimType)
		}
	}
	f.want(http.StatusUnsupportedMediaType, "POST", "/Users", `{"userName": "a"}`, "Content-Type", "text/plain")
	f.want(http.StatusCreated, "POST", "/Users", `{"userName": "a"}`, "Content-Type", "application/json; charset=utf-8")
	f.want(http.StatusCreated, "POST", "/Users", `{"userName": "b"}`, "Content-Type", "")
	if f.log.Len() > 0 {
		t.Errorf("client errors were logged: %s", &f.log)
	}
}

func TestListsArePaginated(t *testing.T) {
	f := newFixture(t)
	for i := range maxPage + 5 {
		f.user(fmt.Sprint("user", i))
	}
	seen := map[any]bool{}
	for start := 1; start <= maxPage+5; start += 100 {
		got := f.want(http.StatusOK, "GET", fmt.Sprintf("/Users?startIndex=%d&count=100&attributes=userName", start), "")
		if got["totalResults"] != maxPage+5.0 || got["startIndex"] != float64(start) {
			t.Errorf("page from %d = %v, want that startIndex and the total of all users", start, got)
		}
		for _, v := range got["Resources"].([]any) {
			seen[v.(object)["userName"]] = true
		}
	}
	if len(seen) != maxPage+5 {
		t.Errorf("%d users on all pages, want %d", len(seen), maxPage+5)
	}
	for query, want := range map[string]float64{
		"": maxPage, "?count=1000": maxPage, "?count=0": 0, "?count=-1": 0, "?startIndex=-5&count=3": 3, "?startIndex=204": 2,
		"?startIndex=999": 0,
	} {
		if got := f.want(http.StatusOK, "GET", "/Users"+query, ""); got["itemsPerPage"] != want ||
			float64(len(got["Resources"].([]any))) != want {
			t.Errorf("%s: %v on the page, want %v", query, got["itemsPerPage"], want)
		}
	}
}

func TestResponsesContainOnlyTheSelectedAttributes(t *testing.T) {
	f := newFixture(t)
	o := f.want(http.StatusCreated, "POST", "/Users?attributes=name.familyName,emails.value,"+enterpriseSchema+":department", person)
	id, _ := o["id"].(string)
	wantJSON(t, "attributes", o, `{
		"schemas": ["urn:ietf:params:scim:schemas:core:2.0:User", "urn:ietf:params:scim:schemas:extension:enterprise:2.0:User"], "id": "`+id+`",
		"name": {"familyName": "Jensen"}, "emails": [{"value": "bjensen@example.com"}, {"value": "babs@jensen.org"}],
		"urn:ietf:params:scim:schemas:extension:enterprise:2.0:User": {"department": "Tours"}}`)
	o = f.want(
		http.StatusOK, "GET", "/Users/"+id+"?excludedAttributes=id,META,groups,emails.type,emails.primary,name,tags,age,"+enterpriseSchema, "",
	)
	wantJSON(t, "excludedAttributes", o, `{
		"schemas": ["urn:ietf:params:scim:schemas:core:2.0:User", "urn:ietf:params:scim:schemas:extension:enterprise:2.0:User"], "id": "`+id+`",
		"userName": "Bjensen", "externalId": "Ext", "active": true, "emails": [{"value": "bjensen@example.com"}, {"value": "babs@jensen.org"}]}`)
}

func TestETagPreconditionsAreEnforced(t *testing.T) {
	f := newFixture(t)
	for _, c := range [][2]string{{"/Users", `{"userName": "bob"}`}, {"/Groups", `{"displayName": "g"}`}} {
		w := f.do("POST", c[0], c[1])
		o, err := parseBody(w.Body.Bytes())
		if err != nil {
			t.Fatal(err)
		}
		meta, _ := o["meta"].(object)
		tag, path := w.Header().Get("ETag"), c[0]+"/"+o["id"].(string)
		if tag == "" || meta["version"] != tag || meta["location"] != "https://gateway.example/idp/corp/scim/v2"+path ||
			w.Header().Get("Location") != meta["location"] {
			t.Errorf("headers = %v, meta = %v; want the same ETag and location in both", w.Header(), meta)
		}
		f.want(http.StatusNotModified, "GET", path, "", "If-None-Match", `"1", `+tag)
		f.want(http.StatusOK, "GET", path, "", "If-None-Match", `W/"1"`)
		change := `{"Operations": [{"op": "replace", "path": "externalId", "value": "e"}]}`
		f.want(http.StatusPreconditionFailed, "PATCH", path, change, "If-Match", `W/"1"`)
		if w := f.do("PATCH", path, change, "If-Match", tag); w.Code/100 != 2 {
			t.Errorf("PATCH with a matching ETag = %d, want 2xx: %s", w.Code, w.Body)
		}
		f.want(http.StatusPreconditionFailed, "PUT", path, c[1], "If-Match", tag)
		f.want(http.StatusPreconditionFailed, "DELETE", path, "", "If-Match", tag)
		// Simulate a concurrent change between the version check and the write.
		once := true
		f.intercept = func(raftfsm.Command) error {
			if once {
				once = false
				return fmt.Errorf("apply: %w", raftfsm.ErrConflict)
			}
			return nil
		}
		f.want(http.StatusOK, "PUT", path, c[1])
		f.intercept = nil
		f.want(http.StatusNoContent, "DELETE", path, "", "If-Match", "*")
	}
}

func TestGroupPatchWithIfMatchFailsIfTheMembersChangeConcurrently(t *testing.T) {
	f := newFixture(t)
	bob := f.user("bob")
	w := f.do("POST", "/Groups", `{"displayName": "g"}`)
	path := strings.TrimPrefix(w.Header().Get("Location"), "https://gateway.example")
	id := path[strings.LastIndexByte(path, '/')+1:]
	f.intercept = func(raftfsm.Command) error {
		f.intercept = nil
		f.must(&raftfsm.PutMembers{Group: id, Add: []string{bob}})
		return nil
	}
	f.want(
		http.StatusPreconditionFailed, "PATCH", path, `{"Operations": [{"op": "remove", "path": "members"}]}`, "If-Match", w.Header().Get("ETag"),
	)
	if len(f.Read().Members(id)) != 1 {
		t.Error("the group lost its member despite If-Match")
	}
}

func TestConcurrentSCIMUpdatesAreAllKept(t *testing.T) {
	f := newFixture(t)
	bob := f.user("bob")
	group, _ := f.want(http.StatusCreated, "POST", "/Groups", `{"displayName": "g"}`)["id"].(string)
	var ids []string
	for i := range 8 {
		ids = append(ids, f.user(fmt.Sprint("user", i)))
	}
	var changes sync.WaitGroup
	for i, id := range ids {
		changes.Go(func() {
			w := f.do("PATCH", "/Groups/"+group, `{"Operations": [{"op": "add", "path": "members", "value": [{"value": "`+id+`"}]}]}`)
			if w.Code != http.StatusNoContent {
				t.Errorf("status %d, want 204: %s", w.Code, w.Body)
			}
		})
		changes.Go(func() {
			w := f.do("PATCH", "/Users/"+bob, fmt.Sprintf(`{"Operations": [{"op": "add", "path": "x%d", "value": true}]}`, i))
			if w.Code != http.StatusOK {
				t.Errorf("status %d, want 200: %s", w.Code, w.Body)
			}
		})
	}
	changes.Wait()
	if got := len(f.Read().Members(group)); got != len(ids) {
		t.Errorf("%d members, want %d", got, len(ids))
	}
	for i := range ids {
		if attributesOf(f.scimUser(bob))[fmt.Sprint("x", i)] != true {
			t.Errorf("change %d is lost", i)
		}
	}
}

func TestSCIMDeactivationRevokesAccessEvenIfEveryWriteConflicts(t *testing.T) {
	f := newFixture(t)
	bob := f.user("bob")
	f.intercept = func(raftfsm.Command) error { return raftfsm.ErrConflict }
	f.want(http.StatusServiceUnavailable, "PATCH", "/Users/"+bob, deactivation)
	f.wantEnded("corp#x-bob")
}

func TestUnexpectedErrorReturns500AndLogsNoPersonalData(t *testing.T) {
	f := newFixture(t)
	f.intercept = func(raftfsm.Command) error { return errors.Join(errors.New("odd"), raftfsm.ErrInvalid) }
	f.want(http.StatusInternalServerError, "POST", "/Users", `{"userName": "bob@example.com", "externalId": "bob@example.com"}`)
	if log := f.log.String(); !strings.Contains(log, "odd") || strings.Contains(log, "example.com") || strings.Contains(log, token) {
		t.Errorf("want the log to have the error, but no email address or token: %s", log)
	}
}

func TestPatchAddsRemovesAndReplacesGroupMembers(t *testing.T) {
	f := newFixture(t)
	a, b, c := f.user("a"), f.user("b"), f.user("c")
	group, _ := f.want(http.StatusCreated, "POST", "/Groups", `{"displayName": "g"}`)["id"].(string)
	inner, _ := f.want(http.StatusCreated, "POST", "/Groups", `{"displayName": "inner"}`)["id"].(string)
	value := func(ids ...string) string {
		return `[{"value": "` + strings.Join(ids, `"}, {"value": "`) + `"}]`
	}
	for _, step := range []struct {
		operations string
		want       []string
	}{
		{`{"op": "add", "path": "members", "value": ` + value(a, b, inner, "nobody") + `}`, []string{a, b}},
		{`{"op": "add", "value": {"members": ` + value(c) + `}}`, []string{a, b, c}},
		{`{"op": "remove", "path": "members", "value": []}`, []string{a, b, c}},
		{`{"op": "remove", "path": "members[value eq \"` + a + `\" or value eq \"` + b + `\"]"}`, []string{c}},
		{
			`{"op": "replace", "path": "members", "value": ` + value(a, b) + `}, {"op": "remove", "path": "members", "value": ` + value(b) + `}`,
			[]string{a},
		},
		{
			`{"op": "add", "path": "members", "value": ` + value(c) + `}, {"op": "replace", "path": "members", "value": ` + value(a) + `}`,
			[]string{a},
		},
		{
			`{"op": "remove", "path": "members", "value": ` + value(a) + `}, {"op": "add", "path": "members", "value": ` + value(a) + `}`,
			[]string{a},
		},
		{`{"op": "remove", "path": "members"}, {"op": "add", "path": "members", "value": {"value": "` + b + `"}}`, []string{b}},
		{`{"op": "remove", "path": "members"}`, nil},
	} {
		f.want(http.StatusNoContent, "PATCH", "/Groups/"+group, `{"Operations": [`+step.operations+`]}`)
		got := map[string]bool{}
		for _, m := range f.Read().Members(group) {
			got[m.ID] = true
		}
		for _, id := range step.want {
			if !got[id] {
				t.Errorf("%s: a member is missing", step.operations)
			}
		}
		if len(got) != len(step.want) {
			t.Errorf("%s: %d members, want %d", step.operations, len(got), len(step.want))
		}
	}
}

func TestSCIMMetadataEndpointsListAndServeTheirResources(t *testing.T) {
	f := newFixture(t)
	config := f.want(http.StatusOK, "GET", "/ServiceProviderConfig", "")
	if canonicalJSON(config["patch"]) != `{"supported":true}` ||
		canonicalJSON(config["bulk"]) != `{"maxOperations":0,"maxPayloadSize":0,"supported":false}` {
		t.Errorf("ServiceProviderConfig = %v, want patch supported and bulk unsupported", config)
	}
	for path, want := range map[string]int{"/ResourceTypes": 2, "/Schemas": 3} {
		got := f.want(http.StatusOK, "GET", path, "")
		resources, _ := got["Resources"].([]any)
		if len(resources) != want || got["totalResults"] != float64(want) {
			t.Errorf("%s: got %v, want %d resources", path, got, want)
		}
		for _, v := range resources {
			id, _ := v.(object)["id"].(string)
			if one := f.want(http.StatusOK, "GET", path+"/"+id, ""); canonicalJSON(one) != canonicalJSON(v) {
				t.Errorf("%s/%s differs from its entry in the list", path, id)
			}
		}
	}
	user := f.want(http.StatusOK, "GET", "/Schemas/"+userSchema, "")
	first, _ := user["attributes"].([]any)
	wantJSON(t, "userName", first[0].(object), `{"name": "userName",
		"description": "The user's sign-in name at the identity provider.", "type": "string",
		"multiValued": false, "required": true, "caseExact": false, "mutability": "readWrite", "returned": "default", "uniqueness": "server"}`)
}

func TestSCIMFiltersReturnTheSameResultsWithAndWithoutAnIndex(t *testing.T) {
	f := newFixture(t)
	a, b := f.user("a"), f.user("b")
	group, _ := f.want(http.StatusCreated, "POST", "/Groups", `{"displayName": "G", "members": [{"value": "`+a+`"}]}`)["id"].(string)
	for query, want := range map[string]float64{
		`/Users userName eq "A"`: 1, `/Users userName eq "x"`: 0, `/Users userName eq "a" or userName eq "b"`: 2,
		`/Users not (userName eq "a")`: 1,
		`/Users externalId eq "x-a"`:   1, `/Users externalId eq "X-A"`: 0, `/Users externalId eq ""`: 0, `/Users id eq "` + a + `"`: 1,
		`/Users id eq "` + a + `" and userName eq "b"`: 0, `/Users userName eq "b" and active eq true`: 1,
		`/Users userName eq "b" and active eq false`: 0,
		`/Users groups eq "` + group + `"`:           1, `/Users meta.created pr`: 2,
		`/Groups displayName eq "g"`: 1, `/Groups id eq "` + group + `" and members eq "` + a + `"`: 1,
		`/Groups id eq "` + group + `" and members[value eq "` + b + `"]`: 0, `/Groups id eq "x"`: 0, `/Groups members.display eq "a"`: 1,
	} {
		path, filter, _ := strings.Cut(query, " ")
		if got := f.want(http.StatusOK, "GET", path+"?filter="+url.QueryEscape(filter), ""); got["totalResults"] != want {
			t.Errorf("%s: %v found, want %v", query, got["totalResults"], want)
		}
	}
	f.want(http.StatusCreated, "POST", "/idp/other/scim/v2/Users", `{"userName": "a", "externalId": "e"}`)
	if got := f.want(http.StatusOK, "GET", "/idp/other/scim/v2/Users?filter=externalId+eq+%22e%22", ""); got["totalResults"] != 1.0 {
		t.Errorf("a filter on an externalId that is not the subject found %v users, want 1", got["totalResults"])
	}
}
