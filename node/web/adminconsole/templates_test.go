package adminconsole

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestConsoleShowsAWarningBannerOnlyIfTheNodeIsNotReady(t *testing.T) {
	for isReady, want := range map[bool]int{true: 0, false: 1} {
		w := httptest.NewRecorder()
		q := &request{
			console: New(Config{}).(*console), w: w, r: httptest.NewRequest(http.MethodGet, Path, nil), status: http.StatusOK,
			Self: wire.Self{Role: wire.RoleViewer}, Node: wire.Status{Ready: isReady, Problems: []string{"one", "two", "three"}},
		}
		if err := q.render("problem", "Any page", nil); err != nil {
			t.Fatal(err)
		}
		page := w.Body.String()
		if got := strings.Count(page, `class="problem"`); got != want || !strings.Contains(page, "needs attention: 3") {
			t.Errorf("ready %v: got %d banners, want %d and a link to the three conditions in %s", isReady, got, want, page)
		}
	}
}
