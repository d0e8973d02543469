package server

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestAuditSearchNamesTheDamagedFilesOfEachNode_Long(t *testing.T) {
	t.Parallel()
	const name = "19991231T000000.000000000.jsonl.gz"
	leader := launch(t)
	edge := leader.join("edge", raftfsm.RoleEdge, "default")
	for _, n := range []*fixture{leader, edge} {
		assertSucceeds(t, os.WriteFile(filepath.Join(n.audit.Dir, name), []byte("not gzip"), 0o600))
		assertSucceeds(t, n.audit.Append(t.Context(), audit.Record{ID: "later", Kind: auditrecord.KindUse}))
	}
	var found wire.AuditList
	assertSucceeds(t, json.Unmarshal([]byte(leader.admin(http.MethodGet, "/v1/audit?id=later", "").body), &found))
	for _, id := range []string{leader.ID(), edge.ID()} {
		if len(found.Records) != 2 || found.Missing[id] == "" || !slices.Equal(found.Damaged[id], []string{name}) {
			t.Errorf("the search gave %+v, want two records, and %s as a damaged file of node %s", found, name, id)
		}
	}
	o := newPeople(t, onlyModernEra, leader).operator(leader)
	o.post("signin", "token="+leader.owner)
	download := o.open(o.base + "audit/export")
	o.assertPage(download, http.StatusOK, `"id":"later"`)
	o.assertPage(download, http.StatusOK, name)
	sheet := o.open(o.base + "audit/csv?id=later")
	o.assertPage(sheet, http.StatusOK, ",later,")
	o.assertPage(sheet, http.StatusOK, "records of node "+edge.ID()+" are missing")
}
