package ledger

import (
	"crypto/sha256"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

const (
	// ignoranceWindow is how long after a report a client's calls may still have been sent without knowledge of it.
	ignoranceWindow = time.Second
	// maxRefused limits the calls that a report remembers. The repeat of a further one must wait for the end of the window.
	maxRefused = 256
)

// report is the news of one loss. It refuses the first call, and the calls that the client has sent beside that one.
type report struct {
	sent time.Time // zero until the first call is refused
	// refused has the time at which each call was first refused, by the digest of its tool and arguments.
	refused map[[sha256.Size]byte]time.Time
}

// refusesLocked reports whether a call must get the report of a record's last loss.
func (l *Ledger) refusesLocked(req *pipeline.Request, id string) bool {
	r, exists := l.reports.Get(id)
	if !exists {
		return false
	}
	if r.sent.IsZero() {
		r.sent = time.Now()
		r.refused = map[[sha256.Size]byte]time.Time{}
	}
	if req.Began.Sub(r.sent) > ignoranceWindow {
		r.refused = nil
		return false
	}
	call := digestOfCall(req.Message)
	refusedAt, wasRefused := r.refused[call]
	if wasRefused {
		return !req.Began.After(refusedAt)
	}
	if r.refused != nil && len(r.refused) < maxRefused {
		r.refused[call] = time.Now()
	}
	return true
}

func digestOfCall(m *mcp.Message) (digest [sha256.Size]byte) {
	hash := sha256.New()
	hash.Write(mcp.Quote(m.Name))
	hash.Write(m.Arguments)
	hash.Sum(digest[:0])
	return digest
}

// lossReport returns the failure that tells a model of a loss. It is not status 404, at which VS Code repeats the call in a new session,
// and from which the official SDKs do not recover.
func lossReport(req *pipeline.Request) error {
	message := req.Upstream.Name + " has lost this session, with whatever earlier calls selected or opened. This call did not run. " +
		"Set that up again if you need it, then repeat the call."
	failure := pipeline.GatewayFailure(pipeline.UpstreamError, mcp.CodeUpstream, message)
	failure.IsForModel = true
	return failure
}
