package adminconsole

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
)

func TestNoticeIsTruncatedToFitACookieAndCountsTheOmittedWarnings(t *testing.T) {
	warnings := slices.Repeat([]string{`policy/p: no agent has the role "süpport"`}, 100)
	notice := fitNotice("Saved.", warnings)
	shown := strings.Count(notice, warnings[0])
	if want := fmt.Sprintf("Warning: %d more", len(warnings)-shown); shown < 20 || !strings.Contains(notice, want) {
		t.Errorf("the notice has %d warnings, want at least 20 and %q: %s", shown, want, notice)
	}
	const overhead = 160 // bytes that the cookie needs besides the notice: its name, a Raft index and the encryption
	for _, text := range []string{notice, fitNotice(strings.Repeat("ü", 5000), warnings)} {
		if size := (len(url.QueryEscape(text)) + overhead) * 4 / 3; size > 4096 {
			t.Errorf("the cookie has %d bytes, want at most 4096", size)
		}
	}
}
