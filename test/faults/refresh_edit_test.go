//go:build faults

package faults

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
)

// editAndUndo pauses a token refresh, changes the upstream's URL or name as if by mistake, and undoes the change. Each step of a refresh is
// tested twice: once the refresh resumes before the undo, and once after the undo and a change of leader.
func (r *RefreshRun) editAndUndo(ctx context.Context) error {
	for i, at := range []Place{AtBegin, AtBegun, AtMarked, AtPost, AtAnswered, AtKept, AtDone} {
		for j, late := range []bool{false, true} {
			if err := r.await(ctx, "every user to have an active account", r.reconnectAll); err != nil {
				return err
			}
			if err := r.editAt(ctx, Placed{Place: at, Late: late}, (i+j)%2 == 0); err != nil {
				return fmt.Errorf("edit at %s: %w", at, err)
			}
		}
	}
	return r.await(ctx, "every user to have an active account", r.reconnectAll)
}

func (r *RefreshRun) editAt(ctx context.Context, f Placed, prunes bool) error {
	waiting, cancel := context.WithTimeout(ctx, arrival)
	defer cancel()
	h, goOn, err := r.placer.awaitAttempt(waiting, f)
	if err != nil {
		return err
	}
	defer goOn()
	r.Say("%7.1fs an edit at %-8s of %s on %s (prune: %v, late: %v)", h.from.Seconds(), f.Place, h.credential, h.node, prunes, f.Late)
	name, mistake := ledger, r.hub.connectedUpstream()
	if prunes {
		name = "renamed"
	} else {
		mistake["url"] = r.hub.url + "/mcp/"
	}
	if err := r.applyOnly(ctx, name, mistake); err != nil {
		return err
	}
	if !f.Late {
		goOn()
	} else if err := r.placer.transfer(ctx, r.placer.node(h.node)); err != nil {
		return err
	}
	if err := r.applyOnly(ctx, ledger, r.hub.connectedUpstream()); err != nil {
		return err
	}
	goOn()
	return r.await(ctx, "the accounts that were set aside to return", r.noteDropped)
}

// applyOnly applies one upstream with the option prune, which deletes all other upstreams.
func (r *RefreshRun) applyOnly(ctx context.Context, name string, spec object) error {
	document := object{"apiVersion": "sallyport/v1", "kind": "Upstream", "metadata": object{"name": name}, "spec": spec}
	body, err := json.Marshal(object{"prune": true, "documents": []object{document}})
	if err != nil {
		return err
	}
	return r.await(ctx, "the change of upstream "+name, func(ctx context.Context) error {
		answer, err := r.Ask(ctx, 0, http.MethodPost, "/v1/changes", nil, body)
		if err == nil && answer.Status != http.StatusOK {
			err = fmt.Errorf("status %d: %s", answer.Status, answer.Body)
		}
		return err
	})
}

// noteDropped records which users lost their connected account when the upstream was edited and the edit was undone. A few losses are
// expected, from refreshes that were in flight. Losing more than half of all accounts fails the test.
func (r *RefreshRun) noteDropped(ctx context.Context) error {
	list, err := r.watcher.listCurrent(ctx)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(list, func(c credential) bool { return c.State == "aside" }); i >= 0 {
		return fmt.Errorf("%s is still aside", list[i].ID)
	}
	users := r.usersWithoutAccount(list)
	if len(users) > r.users/2 {
		r.Findings.Add("lost without a reason", "an edit that was undone cost %d of %d accounts", len(users), r.users)
	}
	for _, user := range users {
		r.dropped = append(r.dropped, lostCredential{at: r.clock.now(), credential: credential{ID: credentialOf(user)}})
	}
	return nil
}

// reconnectAll makes every user without an active account connect again. It returns an error if there was such a user,
// so that callers can poll it.
func (r *RefreshRun) reconnectAll(ctx context.Context) error {
	r.people.work.Wait()
	list, err := r.watcher.listCurrent(ctx)
	if err != nil {
		return err
	}
	users := r.usersWithoutAccount(list)
	for _, user := range users {
		r.people.connect(ctx, user)
	}
	r.people.work.Wait()
	if len(users) > 0 {
		return fmt.Errorf("%d users had no active account: %s", len(users), r.people.trouble)
	}
	return nil
}

func (r *RefreshRun) usersWithoutAccount(list []credential) []string {
	isActive := map[string]bool{}
	for _, c := range list {
		isActive[userOf(c.ID)] = c.State == "active"
	}
	return slices.DeleteFunc(slices.Clone(r.people.names), func(user string) bool { return isActive[user] })
}
