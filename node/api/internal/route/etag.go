package route

import "strconv"

func ETag(index uint64) string { return strconv.Quote(strconv.FormatUint(index, 10)) }

type NameInput struct {
	Name string `path:"name" maxLength:"63"`
}

type GetOutput[D any] struct {
	ETag string `header:"ETag"`
	Body *D
}
