package storage

// HistoryState says why a voter's history may not be the cluster's.
type HistoryState string

const (
	// Restoring means that the node has begun a restore as the leader, and does not know that the cluster has committed it.
	Restoring HistoryState = "restoring"
	// Diverged means that a majority of the voters has another history.
	Diverged HistoryState = "diverged"
)

// HistoryMark is stored in markerFile. The zero value means that there is no mark.
type HistoryMark struct {
	State HistoryState `json:"state"`
	// Incarnation is the cluster's count of restores before the one that Restoring refers to.
	Incarnation uint64 `json:"incarnation,omitempty"`
}

// HistoryMark returns the mark that SetHistoryMark has stored, in this run or an earlier one.
func (d *DataDir) HistoryMark() HistoryMark {
	if mark := d.history.Load(); mark != nil {
		return *mark
	}
	return HistoryMark{}
}

// SetHistoryMark replaces the mark. Versions up to 0.4.0 refuse a marked directory.
func (d *DataDir) SetHistoryMark(mark HistoryMark) error {
	d.marking.Lock()
	defer d.marking.Unlock()
	d.history.Store(&mark)
	return d.writeMarker()
}

// ClearRestoring removes the mark if it is Restoring.
func (d *DataDir) ClearRestoring() error {
	d.marking.Lock()
	defer d.marking.Unlock()
	if d.HistoryMark().State != Restoring {
		return nil
	}
	d.history.Store(nil)
	return d.writeMarker()
}
