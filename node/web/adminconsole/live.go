package adminconsole

// isLiveUpdate reports whether console.js is refreshing the page, which it does every few seconds. It uses only the regions with the
// attribute data-live, so a handler can skip costly work for the others.
func (q *request) isLiveUpdate() bool { return q.r.Header.Get("Sallyport-Live") != "" }
