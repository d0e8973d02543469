package upstream

import (
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// installingTTL is how long an upstream counts as being installed, unless a probe succeeds earlier. It is longer than the two minutes for
// which requests wait for an installation.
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
