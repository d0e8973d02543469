package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// pinWindow is how long after an upstream's first list its pin closes by itself.
const pinWindow = time.Hour

// pinStatus describes an upstream's pin. The result is zero if the upstream has none.
func pinStatus(v raftfsm.View, u *raftfsm.Upstream) manifest.PinStatus {
	open := func(reason string) manifest.PinStatus {
		return manifest.PinStatus{State: manifest.PinOpen, Reason: reason}
	}
	pin, isRecorded := v.Pin(u.Name)
	switch {
	case !u.Pin:
		return manifest.PinStatus{}
	case v.IsPinClosed(u.Name):
		return manifest.PinStatus{State: manifest.PinClosed}
	case !v.UsesLevel(raftfsm.RecoveryLevel):
		return open("it cannot close until the upgrade is finished on every node")
	case !isRecorded:
		return open("it was set before the upgrade, so only an approval closes it")
	case u.DistinguishesCallers():
		return open("callers may get different tools, so only an approval closes it")
	}
	var listed []int64
	for t := range v.Tools(u.Name) {
		listed = append(listed, t.CreateTime)
	}
	if len(listed) == 0 {
		return open("no tool has been listed yet")
	}
	closes := wire.Time(max(pin.CreateTime, slices.Min(listed))).Add(pinWindow)
	status := open("it closes at " + closes.Format(time.RFC3339))
	status.Closes = closes
	return status
}

// pinRisks reports the pins that will not close by themselves. A new upstream has pinWindow for its first list.
func pinRisks(v raftfsm.View, now time.Time) (risks []wire.Risk) {
	for u := range v.Upstreams() {
		status := pinStatus(v, u)
		if !v.CanClosePin(u.Name) || !status.Closes.IsZero() {
			continue
		}
		if pin, ok := v.Pin(u.Name); ok && !u.DistinguishesCallers() && now.Before(wire.Time(pin.CreateTime).Add(pinWindow)) {
			continue
		}
		risks = append(risks, wire.Risk{
			Kind: "guard", Subject: "upstream/" + u.Name, Message: "the pin is open, so new tools count as approved: " + status.Reason,
			Remedy: "Review `sallyport tool list " + u.Name + "`, and then run `sallyport tool approve " + u.Name + "`.",
		})
	}
	return risks
}

// MaintainPins runs on the leader. It closes the pins whose time has come, and stores copies of approved tool definitions, so that changes
// can be compared with them. It copies only for upstreams with spec.pin: copying all schemas would double their size in snapshots.
func MaintainPins(ctx context.Context, store route.Store) {
	const again = 5 * time.Second // poll interval, to notice newly pinned upstreams and to retry failures
	for ctx.Err() == nil {
		v := store.Read()
		health.ReportJob(ctx, maintainPins(ctx, store, v, time.Now()))
		until, cancel := context.WithTimeout(ctx, again)
		_ = v.WatchTools().Wait(until) // recheck after a change or the timeout
		cancel()
	}
}

func maintainPins(ctx context.Context, store route.Store, v raftfsm.View, now time.Time) error {
	var failures []error
	for u := range v.Upstreams() {
		if closes := pinStatus(v, u).Closes; !closes.IsZero() && !now.Before(closes) {
			if _, err := store.Apply(ctx, &raftfsm.ApproveTools{Time: now.UnixMilli(), Upstream: u.Name}); err != nil {
				failures = append(failures, fmt.Errorf("close the pin of upstream %s: %w", u.Name, err))
			}
		}
		if u.Pin && slices.ContainsFunc(slices.Collect(v.Tools(u.Name)), (*raftfsm.Tool).NeedsCopy) {
			if _, err := store.Apply(ctx, &raftfsm.KeepApprovedTools{Upstream: u.Name}); err != nil {
				failures = append(failures, fmt.Errorf("copy the approved tools of upstream %s: %w", u.Name, err))
			}
		}
	}
	return errors.Join(failures...)
}
