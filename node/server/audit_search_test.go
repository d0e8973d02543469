package server

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestAuditSearchNamesNodesWithMissingRecords_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, NoAuditCopies: true}})
	stopped := f.join("stopped", raftfsm.RoleEdge, "eu")
	f.join("removed", raftfsm.RoleEdge, "eu")
	// The node "stopped" must be known by gossip first. Otherwise the leader would not notice when it stops.
	f.waitFor("the other node to gossip", func() bool {
		_, known := f.cluster.Liveness("stopped")
		return known
	})
	began := time.Now()
	f.assertAdmin(f.admin(http.MethodDelete, "/v1/members/removed", ""), http.StatusOK, "")
	stopped.stop()
	f.waitFor("the other node to stop", func() bool { return f.health("stopped") == "left" })
	f.apply(&raftfsm.PutAuditHead{Head: raftfsm.AuditHead{
		Node: f.ID(), Chain: make([]byte, 32), Start: make([]byte, 32), StartTime: began.Add(-time.Hour).UnixMilli(),
	}})
	for query, want := range map[string]map[string]string{
		"limit=5000": {
			"stopped": "the node has stopped", "removed": "the node was removed from the cluster",
			f.ID(): "deleted after the retention period",
		},
		"limit=5000&since=" + url.QueryEscape(began.Add(-time.Minute).Format(time.RFC3339)): {
			"stopped": "the node has stopped", "removed": "the node was removed",
		},
		"limit=5000&since=" + url.QueryEscape(time.Now().Add(time.Second).Format(time.RFC3339Nano)): {"stopped": "the node has stopped"},
		"node=removed": {"removed": "the node was removed"},
		// This search does not report the removed node, because its single result is newer than the removal.
		"limit=1": {"stopped": "the node has stopped"},
	} {
		f.admin(
			http.MethodPut, "/v1/agents/Later",
			`{"apiVersion":"sallyport/v1","kind":"Agent","metadata":{"name":"Later","labels":{"at":"`+time.Now().Format("150405.000")+`"}}}`,
		)
		var found wire.AuditList
		if err := json.Unmarshal([]byte(f.admin(http.MethodGet, "/v1/audit?"+query, "").body), &found); err != nil {
			t.Fatal(err)
		}
		for node, why := range want {
			assertThat(t, "the search "+query+" to report node "+node+" as missing, with the reason",
				strings.Contains(found.Missing[node], why), found.Missing)
		}
		assertThat(t, "the search "+query+" to report only the expected nodes as missing", len(found.Missing) == len(want), found.Missing)
	}
}

func TestAuditTailFollowsNodesThatJoinLater_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	ctx, stop := context.WithCancel(t.Context())
	begun, heard := make(chan struct{}), new(atomic.Bool)
	var tail sync.WaitGroup
	defer tail.Wait()
	defer stop()
	tail.Go(func() {
		_ = f.apiClient(f.owner).FollowAudit(ctx, client.AuditQuery{Node: "late"}, func() { close(begun) }, func(wire.AuditRecord) bool {
			heard.Store(true)
			return false
		})
	})
	<-begun
	late := f.join("late", raftfsm.RoleEdge, "eu")
	f.waitFor("a record of the new node", func() bool {
		late.audit.Note(audit.Record{Kind: auditrecord.KindUse})
		return heard.Load()
	})
}

// health returns the health that this node reports for another.
func (f *fixture) health(id string) string {
	for _, m := range f.cluster.Members() {
		if m.Record.ID == id {
			return m.Health
		}
	}
	return ""
}
