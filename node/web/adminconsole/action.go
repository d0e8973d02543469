package adminconsole

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/web/once"
)

// action is a button that sends a form.
type action struct {
	Path, Label, CSRF, Back string
	// Once is the form's one-time value, or empty if the form may be sent again.
	Once string
	// Why is the reason that the button is disabled, if it is.
	Why string
	// Question, if set, is shown in a dialog first, together with Subject, which names what the action is done to, and with Remarks.
	Question, Subject string
	Remarks           []phrase
	// Dialog is the id of that dialog.
	Dialog      string
	Destructive bool
	// IsHidden is set for a team that could not use the button.
	IsHidden bool
	Fields   map[string]string
}

// Action returns a button for a POST route. pairs alternates the names and values of hidden fields.
func (q *request) Action(path, label string, pairs ...string) (action, error) {
	to, ok := q.console.routes["POST "+path]
	if !ok {
		return action{}, fmt.Errorf("there is no route for POST %s", path)
	}
	a := action{Path: link(path), Label: label, CSRF: q.CSRF(), Back: q.Here, Why: q.Why("POST " + path), Fields: map[string]string{}}
	if to.actsOnce() {
		a.Once = once.NewValue()
	}
	a.IsHidden = !q.teamCan("POST "+path, queryOf(pairs))
	for pair := range slices.Chunk(pairs, 2) {
		a.Fields[pair[0]] = pair[1]
	}
	// A form that is shown again has the values that were entered for its version, so it must keep that version.
	if version, ok := q.submittedVersion(); ok && path == q.path() && slices.Contains(pairs, versionField) {
		a.Fields[versionField] = version
	}
	a.Subject = a.Fields["id"]
	a.Dialog = q.newDialogID(path + "\n" + strings.Join(pairs, "\n"))
	return a, nil
}

// newDialogID derives an id from what a dialog does. With ids that only counted, a live update of one region could make a button open the
// dialog of another action.
func (q *request) newDialogID(purpose string) string {
	if q.dialogs == nil {
		q.dialogs = map[string]int{}
	}
	id := fmt.Sprintf("dialog-%08x", crc32.ChecksumIEEE([]byte(purpose)))
	q.dialogs[id]++
	return fmt.Sprint(id, "-", q.dialogs[id])
}
