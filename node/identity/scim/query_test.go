package scim

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
)

// listed gets the SCIM list at path, and returns the value of the given attribute for each resource in it.
func (f *fixture) listed(path, attribute string) (values []string) {
	for _, resource := range valuesOf(f.want(http.StatusOK, "GET", path, "")["Resources"]) {
		values = append(values, resource.(object)[attribute].(string))
	}
	return values
}

func TestSCIMFiltersOnMembersReturnTheMatchingGroups(t *testing.T) {
	f := newFixture(t)
	ann, bob := f.user("ann"), f.user("bob")
	ids := strings.NewReplacer("ANN", ann, "BOB", bob, "UPPER", strings.ToUpper(bob))
	for name, members := range map[string]string{"both": `{"value":"ANN"},{"value":"BOB"}`, "one": `{"value":"ANN"}`, "none": ""} {
		f.want(http.StatusCreated, "POST", "/Groups", fmt.Sprintf(`{"displayName":%q,"members":[%s]}`, name, ids.Replace(members)))
	}
	for filter, want := range map[string]string{
		`members eq "ANN"`:                              "both one",
		`members.value eq "UPPER"`:                      "both",
		`members[value eq "BOB"]`:                       "both",
		`members[value eq "nobody"]`:                    "",
		`members ne "BOB"`:                              "none one",
		`members[value ne "ANN"]`:                       "both",
		`members[value eq "ANN" and type eq "Group"]`:   "",
		`members[value eq "nobody" or value eq "BOB"]`:  "both",
		`members eq "ANN" and not (members eq "BOB")`:   "one",
		`members eq "ANN" and members.display sw "bob"`: "both",
		`members eq "BOB" or displayName eq "none"`:     "both none",
		`members.type eq "User"`:                        "both one",
		`members ne "BOB" and members pr`:               "one",
	} {
		got := f.listed("/Groups?filter="+url.QueryEscape(ids.Replace(filter)), "displayName")
		slices.Sort(got)
		if strings.Join(got, " ") != want {
			t.Errorf("the filter %s finds %q, want %q", filter, got, want)
		}
	}
}

func TestSCIMUserIsFoundByEachOfTheirEmailAddresses(t *testing.T) {
	f := newFixture(t)
	var emails []string
	for i := range 20 {
		emails = append(emails, fmt.Sprintf(`{"value":"alias%d@corp.example"}`, i))
	}
	f.want(http.StatusCreated, "POST", "/Users", `{"userName":"ann","externalId":"ann","emails":[`+strings.Join(emails, ",")+`]}`)
	for alias, want := range map[string][]string{"alias0": {"ann"}, "ALIAS19": {"ann"}, "alias20": nil} {
		filter := `emails.value eq "` + alias + `@corp.example"`
		if got := f.listed("/Users?filter="+url.QueryEscape(filter), "userName"); !slices.Equal(got, want) {
			t.Errorf("the filter %s finds %q, want %q", filter, got, want)
		}
	}
}

func TestPaginationReflectsNewAndDeletedAccounts(t *testing.T) {
	f := newFixture(t)
	wantPages := func(want ...string) {
		t.Helper()
		slices.Sort(want)
		if got := append(f.listed("/Users?count=1", "id"), f.listed("/Users?startIndex=2", "id")...); !slices.Equal(got, want) {
			t.Errorf("the pages list %q, want %q", got, want)
		}
	}
	wantPages()
	ann, bob := f.user("ann"), f.user("bob")
	wantPages(ann, bob)
	f.want(http.StatusNoContent, "DELETE", "/Users/"+ann, "")
	wantPages(bob, f.user("cy"))
}
