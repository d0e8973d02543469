package cli

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// applyResult is the result of apply, diff, delete or rollback for one resource.
type applyResult struct {
	Kind     manifest.Kind `json:"kind"`
	Name     string        `json:"name"`
	Outcome  string        `json:"outcome"` // one of created, configured, unchanged, deleted or failed
	Revision string        `json:"revision,omitempty"`
	Error    string        `json:"error,omitempty"`
	Diff     string        `json:"diff,omitempty"`
	// Spared says that a prune keeps the resource although the files lack it.
	Spared bool `json:"spared,omitempty"`
	// Destroys has one text for each of the Losses. NotRestored is what a rollback cannot bring back.
	Destroys    []string    `json:"destroys,omitempty"`
	Losses      wire.Losses `json:"losses,omitempty"`
	NotRestored []string    `json:"notRestored,omitempty"`
	Warnings    []string    `json:"warnings,omitempty"`
	// Skipped and AskedSecrets are as in wire.ChangedResource.
	Skipped      bool               `json:"skipped,omitempty"`
	AskedSecrets []wire.AskedSecret `json:"askedSecrets,omitempty"`
	// Accounts counts the users' accounts that are set aside, brought back or kept.
	Accounts wire.AccountChanges `json:"accounts,omitzero"`
	// Calls and Unexamined are about the whole change. They are attached to its last changed policy, or else its last changed resource.
	Calls      []wire.CallChange `json:"calls,omitempty"`
	Unexamined []string          `json:"unexamined,omitempty"`

	notes []string // the Warnings that only inform
}

func newApplyResult(item wire.ChangedResource) applyResult {
	r := applyResult{
		Kind: item.Kind, Name: item.Name, Outcome: string(item.Outcome), Destroys: item.Destroys, NotRestored: item.NotRestored,
		Warnings: item.Warnings, Accounts: item.Accounts, Losses: item.Losses, Spared: item.Spared, notes: item.Notes,
		Skipped: item.Skipped, AskedSecrets: item.AskedSecrets,
	}
	if item.Outcome == wire.Changed {
		r.Outcome = "configured"
	}
	return r
}

func putResult(answer client.Applied) applyResult {
	head := answer.Resource.Head()
	name := wire.ResourceName{Kind: head.Kind, Name: head.Metadata.Name}
	return newApplyResult(wire.ChangedResource{ResourceName: name, Outcome: answer.Outcome, Warnings: answer.Warnings, Notes: answer.Notes})
}

// notePut prints the outcome and the warnings of a single write to stderr.
func notePut(c *cobra.Command, r applyResult) {
	note(c, "%s %s", r.reference(), r.Outcome)
	for _, warning := range r.Warnings {
		note(c, "  %s: %s", severityOf(warning, r.notes), warning)
	}
}

func severityOf(warning string, notes []string) string {
	if slices.Contains(notes, warning) {
		return "note"
	}
	return "warning"
}

func resultsOf(change wire.ChangeAnswer) []applyResult {
	results, last := make([]applyResult, len(change.Items)), &applyResult{}
	for i, item := range change.Items {
		r := &results[i]
		*r = newApplyResult(item)
		if item.Outcome != wire.Unchanged {
			r.Revision = change.Revision
			if r.Kind == manifest.KindPolicy || last.Kind != manifest.KindPolicy {
				last = r
			}
		}
	}
	last.Calls, last.Unexamined = change.Calls, change.Unexamined
	return results
}

func (r applyResult) reference() string {
	return wire.ResourceName{Kind: r.Kind, Name: r.Name}.String()
}

// lossLines returns one line each for what is set aside and what is destroyed, and for what a rollback cannot restore or asks for.
func (r applyResult) lossLines() (lines []string) {
	for _, effect := range r.Losses.Effects() {
		lines = append(lines, "! "+r.reference()+": "+effect)
	}
	for _, lost := range r.NotRestored {
		lines = append(lines, "! "+r.reference()+": cannot come back: "+lost)
	}
	for _, secret := range r.AskedSecrets {
		verb := "can take the earlier value of"
		if secret.Required {
			verb = "needs"
		}
		lines = append(lines, fmt.Sprintf("! %s: %s the %s (--secret %[1]s:%[4]s=FILE)", r.reference(), verb, secret.Label(), secret.Field))
	}
	return lines
}

// printDetails writes the diff, the losses and the calls.
func (r applyResult) printDetails(t *table) {
	if r.Diff != "" {
		t.diff(r.Diff)
	}
	for _, line := range r.lossLines() {
		t.line(line)
	}
	for _, c := range r.Calls {
		who := c.Agent
		if c.User != "" {
			who += " for " + c.User
		}
		if c.Workload != "" {
			who += " from " + c.Workload
		}
		t.line(fmt.Sprintf("  %d calls of %s/%s by %s: %s now, %s then", c.Times, c.Upstream, c.Item, who, c.Now, c.Then))
	}
}

// printChange prints one line for each of a change's results.
func (a *app) printChange(c *cobra.Command, change wire.ChangeAnswer, results []applyResult, dryRun, strict bool) error {
	err := a.print(c, results, func(t *table) {
		for _, r := range results {
			if dryRun {
				t.line(r.reference() + " " + r.Outcome + " (dry run)")
				r.printDetails(t)
			} else {
				t.line(r.reference() + " " + r.Outcome)
			}
		}
	})
	return errors.Join(err, noteChange(c, change, dryRun && strict))
}

func joinFailures(results []applyResult, notDone string) error {
	var failures []error
	for _, r := range results {
		if r.Error != "" {
			failures = append(failures, fmt.Errorf("%s was not %s: %s", r.reference(), notDone, r.Error))
		}
	}
	return errors.Join(failures...)
}

// noteChange prints to stderr what is to be said about a change as a whole. If strict is set, any warning is an error.
func noteChange(c *cobra.Command, change wire.ChangeAnswer, strict bool) error {
	warn(c, change.Items)
	for _, warning := range change.Warnings {
		note(c, "%s: %s", severityOf(warning, change.Notes), warning)
	}
	for _, gap := range change.Unexamined {
		note(c, "warning: %s", gap)
	}
	for _, item := range change.Items {
		if lost := item.Losses.Permanent(); len(lost) > 0 && change.Revision != "" {
			note(c, "%s: destroyed permanently: %s", item.ResourceName, lost.Describe())
		}
	}
	noteAccounts(c, change)
	if change.Revision != "" {
		note(c, "recorded as revision %s", change.Revision)
	}
	if n := len(change.AllWarnings()); strict && n > 0 {
		return fmt.Errorf("--strict allows no warnings, but the change has %d", n)
	}
	return nil
}

// addDiffs sets the diffs of results from the items at the same positions. label returns the afterLabel of one item.
func addDiffs(results []applyResult, items []wire.ChangedResource, label func(i int) string) (err error) {
	for i := range results {
		results[i].Diff, err = client.Diff(items[i], label(i))
		if err != nil {
			return err
		}
	}
	return nil
}

// maxRepeatedWarnings is how many times the same warning is printed before the rest are only counted.
const maxRepeatedWarnings = 3

// positionPrefix matches the position prefix of a warning, such as "name:3:7: ".
var positionPrefix = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9-]*:\d+:\d+: `)

// warn prints the warnings in results, summarizing those that repeat across many resources.
func warn(c *cobra.Command, results []wire.ChangedResource) {
	var texts []string
	about := map[string][]string{}
	for _, r := range results {
		for _, warning := range r.Warnings {
			text := strings.ReplaceAll(positionPrefix.ReplaceAllString(warning, ""), r.Name, "NAME")
			if about[text] == nil {
				texts = append(texts, text)
			}
			about[text] = append(about[text], severityOf(warning, r.Notes)+": "+r.String()+": "+warning)
		}
	}
	for _, text := range texts {
		list := about[text]
		for _, one := range list[:min(len(list), maxRepeatedWarnings)] {
			note(c, "%s", one)
		}
		if more := len(list) - maxRepeatedWarnings; more > 0 {
			note(c, "  and the same warning for %d more", more)
		}
	}
}
