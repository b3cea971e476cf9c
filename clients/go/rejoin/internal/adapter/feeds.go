// Change feeds, which the script reads like watches.

package main

import "rejoin.example/rejoin.git/clients/go/rejoin"

// feed carries the replies to `next`.
type feed chan reply

// follow skips the bucket's present content, and returns once the feed has caught up.
func follow(bucket *rejoin.Bucket, r request) reply {
	changes, begun := make(feed, 1024), make(chan error)
	go func() {
		hasBegun := false
		for page, err := range bucket.Changes(ctx, rejoin.Feed{}) {
			switch {
			case !hasBegun:
				if hasBegun = page.CaughtUp || err != nil; hasBegun {
					begun <- err
				}
			case err != nil:
				changes <- outcome(nil, err)
			default:
				for _, change := range page.Changes {
					changes <- reply{"key": latin1(change.Key), "is_live": !change.Deleted}
				}
			}
		}
	}()
	watches.Store(r.Watch, changes)
	return outcome(reply{}, <-begun)
}
