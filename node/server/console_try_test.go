package server

import (
	"net/http"
	"strings"
	"testing"
)

func TestConsoleChecksAUsersAccessWithoutCallingTheUpstream(t *testing.T) {
	t.Parallel()
	_, p, o := newWiki(t)
	p.apply("Policy", "policies/ann", `{"allow":[{"users":["corp#ann"],"tools":["wiki/*"]}]}`)
	const ann = "user=ann@corp.example&tool=wiki/t"
	o.assertPage(o.open(o.base+"try?user=corp%23ann&upstream=wiki"), http.StatusOK, "Choose a tool of wiki for ann@corp.example")
	o.assertPage(o.open(o.base+"try?"+ann), http.StatusOK, "<strong>Yes.")
	o.assertPage(o.post("try", ann), http.StatusOK, "No call was made")
	o.assertPage(o.post("try/check", "user=corp%23bob&tool=wiki/t"), http.StatusOK, "<strong>No.")
	o.assertPage(o.post("try/check", "tool=wiki/t"), http.StatusUnprocessableEntity, "Enter a person")
	o.assertPage(o.open(o.base+"audit?user=corp%23ann&kind=use"), http.StatusOK, "No records match")

	o.post("revoke", "kind=user&id=corp%23ann&suspend=true")
	suspended := o.post("try/check", ann)
	o.assertPage(suspended, http.StatusOK, "An administrator has suspended the user")
	assertThat(t, "no other reason", strings.Count(suspended.text, "suspended") == 1 && !strings.Contains(suspended.text, "The rules"))
}
