package backend

import (
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// installingTTL ends the memory of an installation if no probe has waited for its end. It outlasts the two minutes for which requests wait.
const installingTTL = 3 * time.Minute

func (c *Client) noteInstallation(version pipeline.UpstreamVersion, resp *http.Response) {
	if resp.Header[mcp.HeaderInstalling] != nil {
		c.installing.Put(version, struct{}{})
	}
}

// IsInstalling reports whether requests to an upstream wait for the installation of its server, which all callers share.
func (c *Client) IsInstalling(u *raftfsm.Upstream) bool {
	_, ok := c.installing.Get(pipeline.VersionOf(u))
	return ok
}
