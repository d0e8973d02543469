package wire

// List is the response of a list operation: all items, or one page of them.
type List[D any] struct {
	Items []*D `json:"items" nullable:"false"`
	// Next is set if there are more items. Pass it as the parameter "after" to get them.
	Next string `json:"next,omitempty"`
	// ByHand is not part of the items, so that they stay documents that every release can apply.
	ByHand []string `json:"byHand,omitempty" nullable:"false" doc:"In a list of resources: the names of those last edited by hand."`
}
