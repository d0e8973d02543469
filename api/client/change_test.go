package client

import (
	"errors"
	"net/http"
	"reflect"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestAdminClientParsesDataLossWarningsFromOldAndNewNodes(t *testing.T) {
	want := wire.Losses{{Kind: wire.LostConnectedAccount, Count: 2, SetAside: true}}
	for node, members := range map[string]string{
		"0.4.0": `"destroys":["2 connected accounts after 7 days"]`,
		"newer": `"destroys":["other words"],"losses":[{"kind":"connected_account","count":2,"setAside":true}]`,
	} {
		answering := func(body string) *Client {
			c, _, _ := serve(t, http.StatusOK, "application/json", body)
			return c
		}
		ctx, items, changes := t.Context(), `{"items":[{`+members+`}]}`, `{"changes":[{`+members+`}]}`
		upstream := &manifest.Upstream{Envelope: manifest.Envelope{Kind: manifest.KindUpstream}}
		put, putErr := answering(`{"resource":{},`+members+`}`).Put(ctx, upstream, PutOptions{})
		change, changeErr := answering(items).Change(ctx, Change{})
		undo, undoErr := answering(items).Rollback(ctx, "rev", wire.RollbackRequest{}, wire.ChangeMode{})
		revision, revisionErr := answering(changes).Revision(ctx, "rev")
		history, historyErr := answering(`{"items":[`+changes+`]}`).Revisions(ctx, RevisionQuery{}, Page{})
		if err := errors.Join(putErr, changeErr, undoErr, revisionErr, historyErr); err != nil {
			t.Fatal(err)
		}
		for method, got := range map[string]wire.Losses{
			"Put": put.Losses, "Change": change.Items[0].Losses, "Rollback": undo.Items[0].Losses,
			"Revision": revision.Changes[0].Losses, "Revisions": history.Items[0].Changes[0].Losses,
		} {
			if !reflect.DeepEqual(got, want) {
				t.Errorf("%s at a %s node returns %#v, want %#v", method, node, got, want)
			}
		}
	}
}
