package toolreport

import (
	"bytes"
	"net/http"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// report holds the definitions of one upstream that are sent to the leader together.
type report struct {
	Upstream     string         `json:"upstream"`
	Tools        []raftfsm.Tool `json:"tools"`
	Gone         []string       `json:"gone,omitempty"`
	schemas      int            // bytes
	descriptions int            // bytes
	request      *http.Request  // the client's list request that started this report
	positions    map[string]int // in Tools, by name
	next         *report        // later definitions of the same tools, or nil
	isAwaited    bool           // an administrator is waiting, so minInterval does not apply
}

func newReport(upstream string, request *http.Request) *report {
	return &report{Upstream: upstream, request: request, positions: map[string]int{}}
}

func (r *report) has(tool string) bool {
	if r == nil {
		return false
	}
	_, ok := r.positions[tool]
	return ok
}

// latest returns the last queued definition of a tool that r has.
func (r *report) latest(tool string) raftfsm.Tool {
	if r.next.has(tool) {
		r = r.next
	}
	return r.Tools[r.positions[tool]]
}

// add keeps the first definition of a tool in r, and the latest one in r.next.
func (r *report) add(tool raftfsm.Tool) {
	if i, ok := r.positions[tool.Name]; ok && r.Tools[i].IsProvisional && !tool.IsProvisional {
		r.Tools[i].IsProvisional = false
		r.Tools[i].ListedWithout = tool.ListedWithout
	}
	switch {
	case !r.has(tool.Name):
		r.put(tool)
	case !bytes.Equal(r.latest(tool.Name).Digest, tool.Digest):
		if r.next == nil {
			r.next = newReport(r.Upstream, r.request)
		}
		r.next.put(tool)
	}
}

// put adds or replaces a tool. What does not fit is reported after the next list request.
func (r *report) put(tool raftfsm.Tool) {
	r.schemas += len(tool.InputSchema)
	if r.schemas > maxSchemas { // the only effect is that the tool's arguments are not validated
		tool.InputSchema = nil
	}
	r.descriptions += len(tool.Description)
	if r.descriptions > maxDescriptions {
		tool.Description = ""
	}
	if i, ok := r.positions[tool.Name]; ok {
		r.Tools[i] = tool
	} else if len(r.Tools) < raftfsm.MaxTools {
		r.positions[tool.Name] = len(r.Tools)
		r.Tools = append(r.Tools, tool)
	}
}

// takeCommand removes and returns as much of the report as one Raft command may hold.
func (r *report) takeCommand() report {
	some := report{Upstream: r.Upstream, Tools: r.Tools[:min(len(r.Tools), toolsPerCommand)], Gone: r.Gone[:min(len(r.Gone), gonePerCommand)]}
	r.Tools = r.Tools[len(some.Tools):]
	r.Gone = r.Gone[len(some.Gone):]
	return some
}
