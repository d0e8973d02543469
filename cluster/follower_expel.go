package cluster

import (
	"maps"
	"sync"

	"github.com/sallyport-gateway/sallyport/internal/health"
)

// expulsions holds the edges that the leader has taken out of the Raft group, because their responses would depose or occupy it. Until
// the next election they fetch the log as followers, for which their term does not matter. So an honest edge keeps serving, although its
// term may be higher than that of voters that were rolled back.
type expulsions struct {
	*replica

	mu      sync.Mutex // protects the following
	term    uint64     // the leader's term, in which reasons applies
	reasons map[string]error
}

// add expels an edge for the rest of a term.
func (ex *expulsions) add(id string, term uint64, why error) {
	ex.mu.Lock()
	defer ex.mu.Unlock()
	if term > ex.term {
		ex.term, ex.reasons = term, map[string]error{}
	}
	if term == ex.term {
		ex.reasons[id] = why
	}
}

// current returns the reasons for the expulsions of the current term, by node id. It omits edges that were promoted or removed since.
func (ex *expulsions) current() map[string]error {
	ex.mu.Lock()
	defer ex.mu.Unlock()
	if len(ex.reasons) == 0 || ex.term != ex.currentRaft().CurrentTerm() {
		return nil
	}
	view := ex.state.Read()
	maps.DeleteFunc(ex.reasons, func(id string, _ error) bool {
		m, ok := view.Node(id)
		return ex.isVoter(id) || (ok && m.Removed())
	})
	return maps.Clone(ex.reasons)
}

func (ex *expulsions) currentConditions() (conditions []health.Condition) {
	for id, why := range ex.current() {
		conditions = append(conditions, health.Condition{
			Kind: health.Edge, Subject: id + "/raft", State: health.Warning,
			Message: "edge " + id + " was taken out of the Raft group and must fetch the log itself: " + why.Error(),
			Remedy: "If the voters were recovered or rolled back, remove the edge and join it again. " +
				"Otherwise its data was altered: remove it with `sallyport node remove --compromised`.",
		})
	}
	return conditions
}
