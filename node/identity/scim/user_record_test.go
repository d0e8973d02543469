package scim

import (
	"encoding/json"
	"slices"
	"testing"
)

func TestPrimaryEmailAddressIsStoredFirst(t *testing.T) {
	var attributes object
	if err := json.Unmarshal([]byte(`{"emails":[{"value":"home"},{"value":"work","primary":true},"plain"]}`), &attributes); err != nil {
		t.Fatal(err)
	}
	if got, want := emailsOf(attributes), []string{"work", "home", "plain"}; !slices.Equal(got, want) {
		t.Errorf("the addresses are %q, want %q", got, want)
	}
}
