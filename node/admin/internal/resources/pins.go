package resources

import (
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// pinWindow is how long after an upstream's first list its pin closes by itself.
const pinWindow = time.Hour

// PinStatus describes an upstream's pin. The result is zero if the upstream has none.
func PinStatus(v raftfsm.View, u *raftfsm.Upstream) manifest.PinStatus {
	open := func(reason string) manifest.PinStatus {
		return manifest.PinStatus{State: manifest.PinOpen, Reason: reason}
	}
	pin, isRecorded := v.Pin(u.Name)
	switch {
	case !u.Pin:
		return manifest.PinStatus{}
	case v.IsPinClosed(u.Name):
		return manifest.PinStatus{State: manifest.PinClosed}
	case !v.Has(raftfsm.FeatureClosedPins):
		return open("it cannot close until the upgrade is finished on every node")
	case !isRecorded:
		return open("it was set before the upgrade, so only accepting the tools closes it")
	case u.DistinguishesCallers():
		return open("callers may get different tools, so only accepting the tools closes it")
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

// PinRisks reports the pins that will not close by themselves. A new upstream has pinWindow for its first list.
func PinRisks(v raftfsm.View, now time.Time) (risks []wire.Risk) {
	for u := range v.Upstreams() {
		status := PinStatus(v, u)
		if !v.CanClosePin(u.Name) || !status.Closes.IsZero() {
			continue
		}
		if pin, ok := v.Pin(u.Name); ok && !u.DistinguishesCallers() && now.Before(wire.Time(pin.CreateTime).Add(pinWindow)) {
			continue
		}
		risks = append(risks, wire.Risk{
			Kind: "guard", Subject: "upstream/" + u.Name, Message: "new tools are still accepted without review: " + status.Reason,
			Remedy: "Review `sallyport tool list " + u.Name + "`, and then run `sallyport tool approve " + u.Name + "`.",
		})
	}
	return risks
}
