package server

import (
	"html"
	"net/http"
	"net/url"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestConsoleTellsSimilarGroupNamesApart(t *testing.T) {
	t.Parallel()
	f, _, o := newWiki(t)
	f.apply(&raftfsm.PutUser{User: raftfsm.User{
		ID: "corp#cy", IdP: "corp", Subject: "cy", Groups: []string{"ops", "ops "}, GroupsTime: 1, LoginTime: 1,
	}})
	for typed, says := range map[string]string{
		"corp#ops ":    `- "corp#ops "`,
		"corp#ops":     `- "corp#ops"`,
		" corp#<eng> ": "the group <eng> (2 members)",
		" new ":        `- "corp#new"`,
		"<ENG>":        `did you mean "<eng>" (2 members)?`,
	} {
		preview := o.post("upstreams/give", "name=wiki&kind=group&tools=all&group="+url.QueryEscape(typed))
		o.assertPage(preview, http.StatusOK, html.EscapeString(says))
	}
}
