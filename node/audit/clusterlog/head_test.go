package clusterlog

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestLeaderSanitizesANodesReportOfItsLatestAuditHash(t *testing.T) {
	now := time.Now()
	for claimed, want := range map[int64]int64{-1: 0, 7: 7, 1 << 60: now.UnixMilli()} {
		c := headReport{AuditHead: raftfsm.AuditHead{Node: "other", StartTime: claimed}}.command("edge", now)
		if !c.KeepsPast || c.Head.Node != "edge" || c.Head.StartTime != want {
			t.Errorf("a log that starts at %d gives the command %+v, want KeepsPast, the node edge and the start %d", claimed, c, want)
		}
	}
}
