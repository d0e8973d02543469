package toolname

import (
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestToolsCanBeSelectedWithASlashOrTwoUnderscoresAfterTheUpstreamName(t *testing.T) {
	for _, c := range []struct {
		name, upstream, tool string
		selects, within      bool
	}{
		{"crm/lookup", "crm", "lookup", true, true},
		{"crm__lookup", "crm", "lookup", true, true},
		{"crm__look*", "crm", "lookup", true, true},
		{"c*/*", "crm", "lookup", true, true},
		{"lookup", "crm", "lookup", false, true},
		{"*", "crm", "lookup", false, true},
		{"crm/lookup", "mail", "lookup", false, false},
		{"crm/lookup", "crm", "lookup2", false, false},
		{"*__lookup", "crm", "lookup", false, false},
		{"crm/lookup", "hub", "crm/lookup", false, true},
		{"crm__a/b", "crm", "a/b", true, true},
		{Listed("crm", "a.b"), "crm", "a.b", true, true},
		{Listed("crm", "a.b"), "crm", "a_b", false, false},
	} {
		selects, within := Selects(c.name, c.upstream, c.tool), SelectsWithin(c.name, c.upstream, c.tool)
		if selects != c.selects || within != c.within {
			t.Errorf("got Selects %t and SelectsWithin %t, want %+v", selects, within, c)
		}
	}
}

func TestToolNameLookupPrefersTheMostSpecificMatch(t *testing.T) {
	byName := map[string]int{"*": 1, "crm/send_*": 2, "send_mail*": 3, "crm__send_mail": 4, "crm/find": 5, "find": 6, "mail/*x": 7}
	for tool, want := range map[string]int{"x": 1, "send_fax": 2, "send_mails": 3, "send_mail": 4, "find": 6} {
		if got := Lookup(byName, "crm", tool); got != want {
			t.Errorf("%s: got entry %d, want %d", tool, got, want)
		}
	}
	if got := Lookup(map[string]int{"find": 1}, "crm", "send"); got != 0 {
		t.Errorf("got entry %d for a tool without one, want 0", got)
	}
}

func FuzzMatch(f *testing.F) {
	for _, pattern := range []string{"", "*", "a", "a*a", "*/*", "a**b*", "?"} {
		for _, name := range []string{"", "a", "aa", "a/b/a"} {
			f.Add(pattern, name)
		}
	}
	f.Fuzz(func(t *testing.T, pattern, name string) {
		same, err := regexp.Compile(`(?s)^` + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*") + `$`)
		if err == nil && utf8.ValidString(name) && Match(pattern, name) != same.MatchString(name) {
			t.Errorf("Match(%q, %q) disagrees with the regular expression %s", pattern, name, same)
		}
	})
}

func FuzzPrintedNamesSelectTheirTool(f *testing.F) {
	for _, tool := range []string{"lookup", "a/b", "a__b", "_a", "größe", strings.Repeat("long", 20)} {
		f.Add(tool)
	}
	f.Fuzz(func(t *testing.T, tool string) {
		for _, name := range append(Spellings("crm", tool), "crm/"+tool) {
			if tool != "" && (!Selects(name, "crm", tool) || !Selects(Canonical(name), "crm", tool)) {
				t.Errorf("%q does not select the tool %q", name, tool)
			}
		}
	})
}
