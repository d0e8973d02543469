package wire

// List is the response of a list operation: all items, or one page of them.
type List[D any] struct {
	Items []*D `json:"items" nullable:"false"`
	// Next is set if there are more items. Pass it as the parameter "after" to get them.
	Next string `json:"next,omitempty"`
}
