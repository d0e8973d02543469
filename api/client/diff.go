package client

import (
	"bytes"
	"encoding/json"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/yamltext"
)

// Diff returns the unified diff of a changed resource, without secrets. afterLabel ends the header of the new side.
func Diff(item wire.ChangedResource, afterLabel string) (string, error) {
	if item.Outcome == wire.Unchanged {
		return "", nil
	}
	name := item.String()
	if len(item.Before)+len(item.After) == 0 {
		return "~ " + name + ": there is no diff, because the change was too large or the resource had been pruned before\n", nil
	}
	var sides [2]bytes.Buffer
	for i, document := range []json.RawMessage{item.Before, item.After} {
		if len(document) == 0 {
			continue
		}
		if err := yamltext.Write(&sides[i], SummarizeDescription(document)); err != nil {
			return "", err
		}
	}
	if item.Outcome == wire.Deleted {
		afterLabel = "deleted"
	}
	text := string(diff.Diff(name, sides[0].Bytes(), name+" "+afterLabel, sides[1].Bytes()))
	if item.SecretChanged && item.Outcome == wire.Changed {
		text += "~ " + name + ": its secret changes\n"
	}
	return text, nil
}
