package once

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Store is the replicated state at the leader.
type Store interface {
	Read() raftfsm.View
	Apply(context.Context, raftfsm.Command) (raftfsm.Result, error)
}

// ErrTooMany means that the sender's earlier submissions have used up their share of the state.
var ErrTooMany = fmt.Errorf("you have sent %d forms within a day, which is the limit", raftfsm.MaxSubmissions)

// Record commits a step of a sender, who is named by the id of an admin token or of a user. It must run on the leader.
func Record(ctx context.Context, store Store, sender string, step Step) (Reply, error) {
	view := store.Read()
	if !view.Has(raftfsm.FeatureOneTimeForms) {
		return Reply{MayAct: true}, nil
	}
	if step.IsFinished {
		_, err := store.Apply(ctx, &raftfsm.FinishSubmission{
			Sender: sender, Value: step.Value, Request: step.Request, Outcome: (*raftfsm.SubmissionOutcome)(step.Outcome),
		})
		if errors.Is(err, raftfsm.ErrNotFound) { // the step is a repeated one
			return Reply{}, nil
		}
		return Reply{}, err
	}
	if _, isBegun := view.Submission(sender, step.Value); !isBegun {
		if !view.HasRoomForSubmission(sender) {
			return Reply{}, ErrTooMany
		}
		begun := raftfsm.Submission{Sender: sender, Value: step.Value, Request: step.Request, Time: time.Now().UnixMilli()}
		if _, err := store.Apply(ctx, &raftfsm.BeginSubmission{Submission: begun}); err != nil && !errors.Is(err, raftfsm.ErrUsed) {
			return Reply{}, err
		}
		view = store.Read()
	}
	first, isBegun := view.Submission(sender, step.Value)
	if !isBegun { // another request has just finished without acting, so the sender asks again
		return Reply{}, nil
	}
	return Reply{MayAct: first.Request == step.Request, Earlier: (*Outcome)(first.Outcome), Index: view.Index()}, nil
}
