package oauthmeta

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestMalformedDuplicateAndExcessOAuthScopesAreDropped(t *testing.T) {
	many := make([]string, maxScopes+10)
	for i := range many {
		many[i] = fmt.Sprint(i)
	}
	if got := ValidScopes(many); !slices.Equal(got, many[:maxScopes]) {
		t.Errorf("%d scopes were kept, want the first maxScopes", len(got))
	}
	odd := []string{
		"", " ", "a b", `"`, `\`, "\x7f", "\u00e9", "a\nb", strings.Repeat("x", maxScopeBytes+1), "ok", "ok", "https://a.example/b:c",
	}
	if got := ValidScopes(odd); !slices.Equal(got, []string{"ok", "https://a.example/b:c"}) {
		t.Errorf("ValidScopes = %q, want only the two valid scopes", got)
	}
}
