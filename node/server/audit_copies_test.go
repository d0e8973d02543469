package server

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/spreadsheet"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// recordCalls writes the records of allowed calls of an upstream, with arguments.
func (f *fixture) recordCalls(upstream string, count int) {
	f.t.Helper()
	for i := range count {
		if err := f.audit.Append(f.t.Context(), audit.Record{
			ID: fmt.Sprint(f.ID(), upstream, i), Kind: auditrecord.KindUse, Agent: "A", Upstream: upstream, Method: "tools/call", Item: "t",
			Decision: auditrecord.Allowed, Arguments: json.RawMessage(`{"for":"` + upstream + `"}`),
		}); err != nil {
			f.t.Fatal(err)
		}
	}
}

func (f *fixture) copyDir(node string) string { return filepath.Join(f.dir.File("audit-copies"), node) }

// copiedText returns the uncompressed segments of the node's copy of another's audit log.
func (f *fixture) copiedText(node string) string {
	var all []byte
	paths, _ := filepath.Glob(filepath.Join(f.copyDir(node), "*.jsonl"))
	for _, path := range paths {
		text, _ := os.ReadFile(path) // the caller waits for the text
		all = append(all, text...)
	}
	return string(all)
}

// searchCalls returns the calls of an upstream in all nodes' logs.
func (f *fixture) searchCalls(upstream string) wire.AuditList {
	f.t.Helper()
	found, err := f.apiClient(f.owner).SearchAudit(f.t.Context(), client.AuditQuery{Upstream: upstream, Only: audit.OnlyCalls, Limit: 100})
	if err != nil {
		f.t.Fatal(err)
	}
	return found
}

// waitForCalls waits until a search and the usage totals agree on the number of an upstream's calls. It returns the search's result.
func (f *fixture) waitForCalls(upstream string, want int) (found wire.AuditList) {
	f.t.Helper()
	f.waitFor(fmt.Sprint(want, " calls in searches and usage totals"), func() bool {
		var counted wire.Usage
		err := json.Unmarshal([]byte(f.admin(http.MethodGet, "/v1/usage?upstream="+upstream, "").body), &counted)
		found = f.searchCalls(upstream)
		return err == nil && len(found.Records) == want && counted.Total.Allowed == uint64(want)
	})
	return found
}

func TestRecordsOfAKilledEdgeAreFoundOnceAndReachANewVoter_Long(t *testing.T) {
	a, e := launchWithEdge(t)
	a.upstream("u", "https://u.example")
	e.recordCalls("u", 3)
	a.waitFor("the copy", func() bool { return strings.Count(a.copiedText("e"), `"upstream":"u"`) == 3 })
	a.waitForCalls("u", 3)
	if err := e.Kill(); err != nil {
		t.Fatal(err)
	}
	found := a.waitForCalls("u", 3)
	assertThat(t, "a warning that later records may be missing", strings.Contains(found.Missing["e"], "lacks any after"), found.Missing)

	a.assertAdmin(a.admin(http.MethodDelete, "/v1/members/e?switchedOff=true", ""), http.StatusOK, "lacks any after")
	assertThat(t, "no lost end before the removal", len(found.LostEnds) == 0, found.LostEnds)
	a.waitForCalls("u", 3)
	exported, err := spreadsheet.Audit(t.Context(), io.Discard, spreadsheet.OnlyRecords, a.apiClient(a.owner), client.AuditQuery{})
	assertThat(t, "a complete export with a warning", err == nil && !exported.IsIncomplete && exported.Missing["e"] != "", exported, err)
	report, err := wire.ReadUsageReport(t.Context(), a.apiClient(a.owner), wire.UsageQuery{})
	assertThat(t, "a complete report with a warning", err == nil && !report.LacksNodes() && report.Missing()["e"] != "", report.Gaps(), err)
	b := a.join("b", raftfsm.RoleVoter, "eu")
	a.waitForVoters(2)
	if err := a.clusterAPI.Leave(t.Context()); err != nil {
		t.Fatal(err)
	}
	assertThat(t, "the last voter to have the edge's records", strings.Count(b.copiedText("e"), `"upstream":"u"`) == 3)
	b.waitForCalls("u", 3)
}

func TestNodeThatStopsOrLeavesHandsOverItsWholeLog_Long(t *testing.T) {
	a, stopped := launchWithEdge(t)
	left := a.join("left", raftfsm.RoleEdge, "eu")
	a.upstream("u", "https://u.example")
	for _, n := range []*fixture{stopped, left} {
		n.catchUpWith(a)
		n.recordCalls("u", 2)
		n.waitFor("its first head", func() bool { _, ok := n.cluster.Read().AuditHead(n.ID()); return ok })
	}
	stopped.recordCalls("late", 1)
	stopped.stop()
	left.recordCalls("late", 1)
	for range 300 { // more than are recorded one by one
		left.denials.Count(audit.DeniedCaller{Kind: auditrecord.KindLogin}, &audit.Record{Time: time.Now()})
	}
	if err := left.clusterAPI.Leave(t.Context()); err != nil {
		t.Fatal(err)
	}
	left.stop()
	assertThat(t, "the copy to have the summary of denials", strings.Contains(a.copiedText("left"), "more refused calls"))
	heads, err := a.apiClient(a.owner).AuditHeads(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	a.assertAdmin(a.admin(http.MethodDelete, "/v1/members/e", ""), http.StatusOK, "")
	found := a.searchCalls("late")
	assertThat(t, "the last call of each node, without a warning", len(found.Records) == 2 && len(found.Missing) == 0, found)
	a.waitForCalls("u", 4)
	v, err := admin.VerifyAudit(a.copyDir("left"), heads, "")
	assertThat(t, "verification to prove the whole copy", err == nil && v.Proven == v.Records && v.Records >= 4, v, err)
}

func TestNodeCannotLeaveWhileItsLogCannotBeCopiedUnlessCopiesAreOff_Long(t *testing.T) {
	t.Parallel()
	a := launch(t)
	if err := os.WriteFile(a.dir.File("audit-copies"), nil, 0o600); err != nil { // a file in the place of the folder
		t.Fatal(err)
	}
	e := a.join("e", raftfsm.RoleEdge, "eu")
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
	defer cancel()
	err := e.clusterAPI.Leave(ctx)
	assertThat(t, "a refusal that names the audit records", strings.Contains(fmt.Sprint(err), "audit records could be lost"), err)
	assertThat(t, "the node to serve as a member", !a.hasRemoved("e") && !e.calls.isClosed())

	a.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, NoAuditCopies: true}})
	e.catchUpWith(a)
	loss, err := e.apiClient(a.owner).Leave(t.Context())
	assertThat(t, "the node to leave, and to say where its records are", err == nil && strings.Contains(loss, "only on its disk"), loss, err)
}

func TestRecordedContentIsCopiedOnlyWithinItsRegions_Long(t *testing.T) {
	a, e := launchWithEdge(t)
	a.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "confined", URL: "https://u.example", Regions: []string{"us"}}})
	a.upstream("open", "https://u.example")
	e.catchUpWith(a)
	for _, upstream := range []string{"confined", "deleted", "open"} {
		e.recordCalls(upstream, 1)
	}
	e.stop()
	text := a.copiedText("e")
	assertThat(t, "only the open server's arguments", strings.Count(text, `"for"`) == 1 && strings.Contains(text, `"for":"open"`), text)
	found := a.waitForCalls("confined", 1)
	assertThat(t, "the record to say that content is omitted", found.Records[0].ContentOmitted, found)
}
