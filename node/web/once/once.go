// Package once makes a web form act once, however often and to whichever nodes a browser sends it.
//
// A page gives each such form a value from [NewValue]. The node that receives the form has the leader record that value, acts, and then
// has the outcome recorded. A second submission finds the record, waits for the outcome, and reports it instead of acting. If the first
// has done nothing, for example because an input was invalid, its record is deleted, and the second runs as if it were the first. That
// matters because a browser shows only the second response to a double click. A form whose value cannot be recorded is refused.
package once

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// Field is the name of the hidden input that holds a form's value.
const Field = "once"

const (
	// valueLifetime is shorter than the day for which a record is kept, so that no value outlives its record.
	valueLifetime = 12 * time.Hour
	// actTimeout replaces the request's own end: a double click cancels the first request, whose work must still be completed.
	actTimeout = 5 * time.Minute
	// outcomeWait is how long a second submission waits for the first. Proxies commonly give up after 30 seconds.
	outcomeWait   = 20 * time.Second
	finishTimeout = 20 * time.Second
	pollInterval  = 200 * time.Millisecond
	// maxTextBytes and maxPageBytes keep an Outcome within raftfsm.MaxOutcomeBytes.
	maxTextBytes, maxPageBytes = 900, 1024
)

// Errors of Guard.Do. With each of them, this submission has done nothing.
var (
	ErrExpired    = errors.New("the form was opened more than 12 hours ago")
	ErrUnfinished = errors.New("an earlier submission of the form has not finished")
)

// Outcome is what a form has done. It must hold neither a secret nor a tool's result.
type Outcome struct {
	// Text is a sentence for the sender.
	Text string `json:"text,omitempty"`
	// Page is the path of a page that shows the effect, or empty.
	Page string `json:"page,omitempty"`
	// TokenID is set if the form has issued a token, which the sender may never have seen.
	TokenID string `json:"tokenID,omitempty"`
}

// Step asks the leader to record the beginning of a submission, or its end.
type Step struct {
	Value string `json:"value"`
	// Request identifies the HTTP request, so that a step which is repeated at a new leader does not count as a second submission.
	Request    string `json:"request"`
	IsFinished bool   `json:"isFinished,omitempty"`
	// Outcome is nil if the finished request has done nothing.
	Outcome *Outcome `json:"outcome,omitempty"`
}

// Reply is the leader's answer to the beginning of a submission.
type Reply struct {
	MayAct bool `json:"mayAct,omitempty"`
	// Earlier is the outcome of the request that has acted on the value. It is nil while that request runs.
	Earlier *Outcome `json:"earlier,omitempty"`
	// Index is a Raft index at which the state includes the effects of that request.
	Index uint64 `json:"index,omitempty"`
}

// NewValue returns the one-time value for a form that is being rendered.
func NewValue() string { return fmt.Sprintf("%d-%s", time.Now().Unix(), rand.Text()) }

var valueFormat = regexp.MustCompile(`^(\d{1,12})-\w{26,64}$`)

// isCurrent takes the value's word for its age. A sender who forges that can only make their own form act twice.
func isCurrent(value string) bool {
	parts := valueFormat.FindStringSubmatch(value)
	if parts == nil {
		return false
	}
	seconds, _ := strconv.ParseInt(parts[1], 10, 64) // cannot fail: these are at most 12 digits
	return time.Since(time.Unix(seconds, 0)) < valueLifetime
}

// Guard runs the forms of one sender.
type Guard struct {
	// Record hands a step to the leader's function Record.
	Record func(context.Context, Step) (Reply, error)
	Logger *slog.Logger
}

// Do calls act, unless another request has acted on the same value. The reply's Earlier is then set. act returns nil if it has done
// nothing. A submission without a value always acts, because programs and the pages of earlier releases send none.
func (g Guard) Do(ctx context.Context, value string, act func(context.Context) *Outcome) (Reply, error) {
	if value == "" {
		act(ctx)
		return Reply{MayAct: true}, nil
	}
	if !isCurrent(value) {
		return Reply{}, ErrExpired
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), actTimeout)
	defer cancel()
	step := Step{Value: value, Request: rand.Text()}
	reply, err := g.begin(ctx, step)
	if !reply.MayAct {
		return reply, err
	}
	step.IsFinished = true
	step.Outcome = act(ctx).shortened()
	if err := g.finish(ctx, step); err != nil {
		g.Logger.Warn("cannot record the outcome of a form: a second submission will be refused without it", "error", err)
	}
	return reply, nil
}

// begin returns once the request may act, or an earlier one has an outcome.
func (g Guard) begin(ctx context.Context, step Step) (Reply, error) {
	for deadline := time.Now().Add(outcomeWait); time.Now().Before(deadline); {
		reply, err := g.Record(ctx, step)
		if err != nil || reply.MayAct || reply.Earlier != nil {
			return reply, err
		}
		if err := retry.Sleep(ctx, pollInterval); err != nil {
			return Reply{}, err
		}
	}
	return Reply{}, ErrUnfinished
}

// finish tries several times, because the leader may just have changed, even through the form itself.
func (g Guard) finish(ctx context.Context, step Step) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()
	for {
		_, err := g.Record(ctx, step)
		if err == nil || retry.Sleep(ctx, pollInterval) != nil {
			return err
		}
	}
}

func (o *Outcome) shortened() *Outcome {
	if o == nil {
		return nil
	}
	short := *o
	if len(short.Text) > maxTextBytes {
		short.Text = short.Text[:maxTextBytes] + "…"
	}
	short.Text = strings.ToValidUTF8(short.Text, "")
	if len(short.Page) > maxPageBytes {
		short.Page = ""
	}
	return &short
}
