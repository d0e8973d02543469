package adminconsole

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestEveryGrantHasALabelInTheConsole(t *testing.T) {
	page := parseTemplates()["upstream"]
	for _, grant := range raftfsm.Grants() {
		var label strings.Builder
		if err := page.ExecuteTemplate(&label, "grant", grant); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(label.String(), ">"+string(grant)+"<") {
			t.Errorf(`the grant %s needs a label in the template "grant" in pages/shared/credentials.html`, grant)
		}
	}
}
