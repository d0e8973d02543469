package aggregate

import (
	"errors"
	"strconv"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// oversizedLifetime is how long a list that was too large is reported, unless it is read in full or the upstream is changed before.
	oversizedLifetime = time.Hour
	maxOversized      = 10_000
)

// oversizedList names a list that has exceeded a limit, and the caller for whom it has.
type oversizedList struct{ method, principal, limit, remedy string }

// noteSize records whether a listing has failed for its size. Another caller's success clears nothing, because policies and credentials
// can give that caller a shorter list. An administrator's does, because no policy shortens it.
func (a *Aggregate) noteSize(req *pipeline.Request, u *raftfsm.Upstream, method string, err error) {
	version := pipeline.VersionOf(u)
	list := oversizedList{method: method, principal: req.Caller.Principal()}
	switch {
	case errors.Is(err, pipeline.ErrListTooLarge), errors.Is(err, pipeline.ErrMessageTooLarge):
		list.limit = "16 MiB"
		list.remedy = "Have the server list fewer items or shorter definitions, or divide it into several servers."
	case errors.Is(err, mcp.ErrTooManyPages):
		list.limit = strconv.Itoa(mcp.MaxListPages) + " pages"
		list.remedy = "Have the server put more items on a page, and omit nextCursor on the last page."
	}
	if list.limit != "" {
		a.oversized.Put(version, list)
		return
	}
	last, ok := a.oversized.Get(version)
	fitsNow := ok && err == nil && last.method == method
	if fitsNow && (req.Admin || last.principal == list.principal) {
		a.oversized.Delete(version)
	}
}

// Conditions reports the upstreams with a list that is too large. Each of its pages may have arrived, so the upstream itself seems well.
func (a *Aggregate) Conditions() (all []health.Condition) {
	for u := range a.state.Read().Upstreams() {
		if list, ok := a.oversized.Get(pipeline.VersionOf(u)); ok {
			all = append(all, health.Condition{
				Kind: health.Capacity, Subject: "list/" + u.Name, State: health.Warning,
				Message: "server " + u.Name + " answers " + list.method + " with more than " + list.limit + ", so /mcp cannot list it",
				Remedy:  list.remedy + " No setting raises the limit.",
			})
		}
	}
	return all
}
