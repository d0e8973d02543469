package server

import (
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestHealthReportWarnsIfNodesDifferInMaxStaleness_Long(t *testing.T) {
	leader, edge := launchWithEdge(t)
	isReported := func() bool {
		return strings.Contains(leader.admin(http.MethodGet, "/v1/health", "").body, "10s at a; 30s at e")
	}
	assertThat(t, "no risk while the nodes agree", !isReported())
	edge.cfg.MaxStaleness = 30 * time.Second
	edge.restart()
	leader.waitFor("the mismatch to be reported", isReported)
}
