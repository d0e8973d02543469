package main

import (
	"context"
	"errors"
	"fmt"
	"html"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
)

var (
	linkTarget = regexp.MustCompile(`<a [^>]*href="([^"]*)"`)
	// choice matches a value that selects a view of a page. Names and ids have digits or punctuation.
	choice = regexp.MustCompile(`^[A-Za-z]*$`)
)

// measurePages measures the console as an owner, and the users' pages as a person.
func (r estateRun) measurePages(ctx context.Context) error {
	admin, err := r.NewAdminBrowser(ctx)
	if err != nil {
		return err
	}
	user, err := r.NewUserBrowser(ctx)
	if err != nil {
		return err
	}
	isOfConsole := func(path string) bool { return strings.HasPrefix(path, "/console/") }
	return errors.Join(
		r.followLinks(ctx, admin, isOfConsole, "/console/", "/console/find?q=server-000"),
		r.followLinks(ctx, user, func(path string) bool { return !isOfConsole(path) }, "/servers"),
	)
}

// followLinks measures the first page of each kind that can be reached from the given ones, on the paths that isWithin accepts.
func (r estateRun) followLinks(ctx context.Context, b *browsertest.Browser, isWithin func(path string) bool, addresses ...string) error {
	var queue []*url.URL
	isQueued := map[string]bool{}
	add := func(from *url.URL, address string) {
		to, err := from.Parse(address)
		if err == nil && to.Host == from.Host && isWithin(to.Path) && !isQueued[kindOfPage(to)] {
			isQueued[kindOfPage(to)] = true
			queue = append(queue, to)
		}
	}
	origin, err := url.Parse(r.Origin)
	if err != nil {
		return err
	}
	for _, address := range addresses {
		add(origin, address)
	}
	for ; len(queue) > 0; queue = queue[1:] {
		page, err := r.measurePage(ctx, b, "page "+kindOfPage(queue[0]), queue[0].String())
		if err != nil {
			return err
		}
		if page.StatusCode >= http.StatusInternalServerError {
			return fmt.Errorf("%s: status %d", queue[0], page.StatusCode)
		}
		for _, link := range linkTarget.FindAllStringSubmatch(page.Source, -1) {
			add(queue[0], html.UnescapeString(link[1]))
		}
	}
	return nil
}

// kindOfPage returns an address without the names and ids in it. Of the parameters, only the first two in the alphabet count, because
// links offer every combination of a page's filters.
func kindOfPage(u *url.URL) string {
	segments := strings.Split(u.Path, "/")
	for i, segment := range segments {
		if strings.ContainsAny(segment, "0123456789") {
			segments[i] = "*"
		}
	}
	query := u.Query()
	query.Del("back")
	var parameters []string
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if value := query.Get(name); value != "" && choice.MatchString(value) && len(value) < 16 {
			parameters = append(parameters, name+"="+value)
		} else if value != "" {
			parameters = append(parameters, name)
		}
	}
	return strings.TrimSuffix(strings.Join(segments, "/")+"?"+strings.Join(parameters[:min(2, len(parameters))], "&"), "?")
}
