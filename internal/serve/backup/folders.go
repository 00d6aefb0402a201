package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/network/objects"
)

const (
	// maxListed limits the number of files that Folders examines.
	maxListed   = 16 << 20
	listTimeout = time.Minute // for the start of each response
)

// folderURL returns the URL of a folder within a directory or bucket.
func folderURL(url, name string) string {
	if !strings.Contains(url, "://") {
		return strings.TrimSuffix(url, "/") + "/" + name // filepath.Join would drop a leading ./, which marks a path as local
	}
	base, query, hasQuery := strings.Cut(url, "?")
	url = strings.TrimSuffix(base, "/") + "/" + name
	if hasQuery {
		url += "?" + query
	}
	return url
}

// Folders returns the URL of each machine's snapshots within the backup of a pool.
func Folders(ctx context.Context, url string) ([]string, error) {
	place, err := objects.Parse(url)
	if err != nil {
		return nil, err
	}
	files, err := objects.Open(ctx, place, objects.Config{Stall: listTimeout})
	if err != nil {
		return nil, err
	}
	defer files.Close()
	urls, listed := make(map[string]bool), 0
	for info, err := range files.List(ctx, "") {
		if err != nil {
			return nil, err
		}
		listed++
		if listed > maxListed {
			return nil, fmt.Errorf("%s has more than %d files", place, maxListed)
		}
		folder, _, inFolder := strings.Cut(info.Name, "/")
		if _, err := userinput.PeerID(folder); err == nil && inFolder {
			urls[folderURL(url, folder)] = true
		}
	}
	return slices.Sorted(maps.Keys(urls)), nil
}
