package manifest

import (
	"strings"
	"testing"
)

func TestCatalogueEntryOfAnUpstreamIsValidatedAndStored(t *testing.T) {
	link := func(request string) Listing { return Listing{Summary: "Invoices", Request: request} }
	for _, test := range []struct {
		listing Listing
		refused string // the field that validation refuses, or empty if the listing is valid
	}{
		{Listing{Summary: "Rechnungen für alle\n", Owner: "Finance"}, ""},
		{link("https://access.example/ledger?for=me#form"), ""},
		{link("mailto:it@corp.example?subject=Access%20to%20ledger"), ""},
		{Listing{Summary: "a", Title: "General ledger"}, ""},
		{Listing{Summary: "a", Title: "a\nb"}, "title"},
		{Listing{}, "summary"},
		{Listing{Summary: "a\nb"}, "summary"},
		{Listing{Summary: strings.Repeat("a", 301)}, "summary"},
		{Listing{Summary: "a", Owner: "a\u202eb"}, "owner"},
		{link("http://access.example"), "request"},
		{link("javascript:alert(1)"), "request"},
		{link("/connect"), "request"},
		{link("https:access.example"), "request"},
		{link("https://access.example@other.example"), "request"},
		{link(`https://access.example/\other.example`), "request"},
		{link("mailto:"), "request"},
		{link("mailto:a@corp.example,b@other.example"), "request"},
		{link("mailto:b%40other.example%2Ca@corp.example"), "request"},
	} {
		u := Upstream{Spec: UpstreamSpec{URL: "https://ledger.example/mcp", Listing: &test.listing}}
		u.APIVersion = APIVersion
		u.Kind = KindUpstream
		u.Metadata.Name = "ledger"
		p := u.Validate()
		if (len(p) == 0) != (test.refused == "") || (len(p) > 0 && p[0].Pointer != "/spec/listing/"+test.refused) {
			t.Errorf("%+v has the problems %v, want the field %q refused", test.listing, p, test.refused)
		}
		record := u.Record()
		if got := UpstreamOf(&record, false).Spec.Listing; len(p) == 0 && (got == nil || *got != test.listing) {
			t.Errorf("the stored listing is %+v, want %+v", got, test.listing)
		}
	}
}
