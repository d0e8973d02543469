package route

import "strconv"

// ETag returns the entity tag of a resource that was last changed at a log index.
func ETag(index uint64) string { return strconv.Quote(strconv.FormatUint(index, 10)) }

// NameInput is the input of an operation on one resource.
type NameInput struct {
	Name string `path:"name" maxLength:"63"`
}

// GetOutput is a resource with its entity tag.
type GetOutput[D any] struct {
	ETag string `header:"ETag"`
	Body *D
}
