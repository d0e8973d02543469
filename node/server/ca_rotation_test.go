package server

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestCARotationKeepsTheClusterServing_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	const rotate, force = "/v1/keys/rotate-ca", "/v1/keys/rotate-ca?force=true"
	shows := func(text string) {
		t.Helper()
		f.assertAdmin(f.admin(http.MethodGet, "/v1/keys", ""), http.StatusOK, text)
	}
	edge := f.join("e", raftfsm.RoleEdge, "default")
	edge.stop()
	shows(`"step":"settled"`)
	f.assertAdmin(f.admin(http.MethodPost, rotate, ""), http.StatusOK, `"notBefore":"`)
	f.assertAdmin(f.admin(http.MethodPost, rotate, ""), http.StatusConflict, "clients may still trust only the old CA")
	f.assertAdmin(f.admin(http.MethodPost, force, ""), http.StatusConflict, "node e has not received")
	shows(`"step":"announced"`)

	f.waitFor("both CAs in ca.pem", func() bool { return strings.Count(readFile(t, f.CACertPath()), "BEGIN") == 2 })
	f.roots.AppendCertsFromPEM([]byte(readFile(t, f.CACertPath())))
	edge.restart()
	f.waitFor("the switch to the new CA", func() bool { return f.admin(http.MethodPost, force, "").StatusCode == http.StatusOK })
	shows(`"step":"switched"`)
	f.waitFor("new certificates", func() bool { return len(cluster.CAStatusOf(f.cluster.Read()).Waiting) == 0 })
	f.assertAdmin(f.admin(http.MethodPost, rotate, ""), http.StatusOK, "no longer trusted")
	shows(`"step":"settled"`)
}
