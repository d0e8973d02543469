package wire

import (
	"slices"
	"strconv"
	"strings"
)

// LossKind names something that a change can cost. It is a noun with underscores for spaces, so that a client can also show a kind that
// only a newer node knows.
type LossKind string

// The kinds of losses.
const (
	LostConnectedAccount   LossKind = "connected_account"
	LostUser               LossKind = "user"
	LostUserBlock          LossKind = "user_block"
	LostProvisionedAccount LossKind = "provisioned_account"
	LostSession            LossKind = "session"
	LostGatewayToken       LossKind = "gateway_token"
	LostAdminToken         LossKind = "admin_token"
	LostToolApproval       LossKind = "tool_approval"
	LostHashKey            LossKind = "hash_key"
	LostStoredSecret       LossKind = "stored_secret"
)

// afterAsidePeriod ends the text of a loss that is only set aside.
const afterAsidePeriod = " after 7 days"

// Loss counts the things of one kind that a change costs.
type Loss struct {
	Kind     LossKind `json:"kind" doc:"Such as connected_account, user, gateway_token or stored_secret. Later releases may add kinds."`
	Count    int      `json:"count"`
	SetAside bool     `json:"setAside,omitempty" doc:"Undoing the change within seven days brings them back. Other losses are permanent."`
	// Fields is not set in the history.
	Fields []string `json:"fields,omitempty" nullable:"false" doc:"The fields of the stored secrets, such as spec.provisioning.token."`
}

// String returns the loss as an entry of ChangedResource.Destroys. The wording must not change: revisions store it, and clients of 0.4.0
// decide by it whether to ask.
func (l Loss) String() string {
	if l.SetAside {
		return l.Amount() + afterAsidePeriod
	}
	return l.Amount()
}

func (l Loss) Amount() string {
	if l.Count == 0 { // see ParseLosses
		return string(l.Kind)
	}
	return Count(l.Count, strings.ReplaceAll(string(l.Kind), "_", " "))
}

// Losses lists what a change of one resource costs.
type Losses []Loss

// HasAccountsOrUsers reports whether the losses include accounts, users or their blocks.
func (all Losses) HasAccountsOrUsers() bool {
	return slices.ContainsFunc(all, func(l Loss) bool {
		return l.Kind == LostConnectedAccount || l.Kind == LostUser || l.Kind == LostUserBlock
	})
}

// Permanent returns the losses that an undo does not bring back.
func (all Losses) Permanent() Losses {
	return slices.DeleteFunc(slices.Clone(all), func(l Loss) bool { return l.SetAside })
}

// Texts returns the losses in the form of ChangedResource.Destroys.
func (all Losses) Texts() (texts []string) {
	for _, l := range all {
		texts = append(texts, l.String())
	}
	return texts
}

func (all Losses) labels() []string {
	labels := make([]string, len(all))
	for i, l := range all {
		labels[i] = l.Label()
		if l.SetAside {
			labels[i] += afterAsidePeriod
		}
	}
	return labels
}

// Join lists the losses for people, with a separator between them.
func (all Losses) Join(separator string) string { return strings.Join(all.labels(), separator) }

// Describe lists the losses for people, with their fields.
func (all Losses) Describe() string {
	texts := all.labels()
	for i, l := range all {
		if len(l.Fields) > 0 {
			texts[i] += " (" + strings.Join(l.Fields, ", ") + ")"
		}
	}
	return strings.Join(texts, ", ")
}

// Effects returns phrases for people that continue "the change": first what it sets aside, and then what it destroys.
func (all Losses) Effects() (phrases []string) {
	for _, l := range all {
		if l.SetAside {
			phrases = append(phrases, "removes "+l.Label()+", "+labelRecoverable+" for 7 days")
		}
	}
	if permanent := all.Permanent(); len(permanent) > 0 {
		phrases = append(phrases, "destroys permanently: "+permanent.Describe())
	}
	return phrases
}

// ParseLosses is the inverse of Losses.Texts, for the two sources that have only texts: stored revisions, and nodes up to 0.4.0. A text of
// another form becomes the kind of a loss without a count, so that it is still shown.
func ParseLosses(texts []string) (all Losses) {
	for _, text := range texts {
		amount, isSetAside := strings.CutSuffix(text, afterAsidePeriod)
		number, noun, _ := strings.Cut(amount, " ")
		n, err := strconv.Atoi(number)
		if n != 1 {
			noun = strings.TrimSuffix(noun, "s")
		}
		l := Loss{Kind: LossKind(strings.ReplaceAll(noun, " ", "_")), Count: n, SetAside: isSetAside}
		if err != nil || n < 1 || l.String() != text {
			l = Loss{Kind: LossKind(text)}
		}
		all = append(all, l)
	}
	return all
}
