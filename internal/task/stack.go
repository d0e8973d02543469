package task

// GrowStack grows a new goroutine's stack in one step to the size that most calls need. The stack would otherwise be copied up to four
// times, which is a tenth of the cost of a call. Each frame adds to the cost of a copy, so a goroutine must call GrowStack first.
func GrowStack() { useStack(0) }

// useStack takes an index, and is not inlined, so that the compiler cannot remove the array.
//
//go:noinline
func useStack(i int) byte {
	var room [10 << 10]byte
	return room[i]
}
