package raftfsm

// ReleaseOf returns the release that has a level from OldestLevel to ReleasedLevel.
func ReleaseOf(level uint16) string { return releases[level] }
