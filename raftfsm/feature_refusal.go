package raftfsm

// releases names the release of each level that precedes a feature.
var releases = map[uint16]string{10: "0.3.0", 11: "0.4.0", 12: "0.5.0", 13: "0.6.0", 14: "0.7.0", 15: "0.8.0"}

// LastReleaseWithout returns the newest release that lacks the feature.
func (f Feature) LastReleaseWithout() string { return releases[f.Level()-1] }

// Refusal says that subject, a singular noun such as "credential.path", cannot be used yet, and how to finish the upgrade.
func (f Feature) Refusal(subject string) string {
	return refusalBelow(f.Level(), subject) + " (`sallyport doctor` names the nodes that hold it back)"
}

func refusalBelow(level uint16, subject string) string {
	return subject + " needs the upgrade from " + releases[level-1] + " to be finished: " + remedyForLevel(level)
}

// remedyForLevel says how a cluster reaches a level. The operator can reach ReleasedLevel without giving up the way back.
func remedyForLevel(level uint16) string {
	if level <= ReleasedLevel {
		return "start every node with this version, and remove those that are down for good"
	}
	return "start every node with this version and without the setting compatible-with, and remove those that are down for good"
}

// ReleaseOf returns the release that has a level from OldestLevel to ReleasedLevel.
func ReleaseOf(level uint16) string { return releases[level] }
