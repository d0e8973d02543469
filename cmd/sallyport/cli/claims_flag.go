package cli

import (
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// pairsValue is a flag that is repeated for each NAME=VALUE.
type pairsValue struct{ pairs *manifest.Claims }

func (v pairsValue) Set(text string) error { return v.pairs.Add(text) }
func (v pairsValue) String() string        { return strings.Join(v.pairs.List(), ",") }
func (pairsValue) Type() string            { return "NAME=VALUE" }
