package location

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Choose returns the backup with the latest state, and refuses if the listing leaves that in doubt. If cluster is not
// empty, it considers only the cluster whose ID begins with it. backups are ordered by name. ambiguous reports whether
// it has passed over older backups of an unknown cluster, although no cluster was named.
func Choose(backups []Entry, cluster string, now time.Time, from Source) (chosen Entry, ambiguous bool, _ error) {
	unknown := OfCluster(backups, "")
	candidates, err := chooseCluster(backups, cluster, from)
	if err != nil {
		return Entry{}, false, err
	}
	branches, err := Branches(candidates, from)
	if err != nil {
		return Entry{}, false, err
	}
	if len(branches) > 1 {
		return Entry{}, false, forkError(branches, from)
	}
	chosen = branches[0].Newest
	if chosen.Number == 0 && chosen.Began.Sub(now) > time.Hour {
		return Entry{}, false, fmt.Errorf("the newest backup, %s, is dated in the future, so some clock is wrong",
			from.Path(chosen.Name))
	}
	if chosen.Cluster == "" || len(unknown) == 0 {
		return chosen, false, nil
	}
	if last := unknown[len(unknown)-1]; last.Began.After(chosen.Began) {
		return Entry{}, false, fmt.Errorf("the newest backup of cluster %s is %s, but an operator has taken %s since, "+
			"of an unknown cluster", chosen.Cluster, from.Path(chosen.Name), from.Path(last.Name))
	}
	return chosen, cluster == "", nil
}

// chooseCluster returns the backups of the only cluster that matches, oldest first. There is at least one.
func chooseCluster(backups []Entry, prefix string, from Source) ([]Entry, error) {
	var clusters, choices []string
	for _, e := range slices.Backward(backups) {
		if e.Cluster != "" && strings.HasPrefix(e.Cluster, prefix) && !slices.Contains(clusters, e.Cluster) {
			clusters = append(clusters, e.Cluster)
			choices = append(choices,
				fmt.Sprintf("%s (newest of %s, %d bytes)", e.Cluster, e.Began.Format(time.RFC3339), e.Bytes))
		}
	}
	switch {
	case len(clusters) > 1:
		return nil, fmt.Errorf("%s has backups of several clusters, so choose one with --cluster: %s", from.Path(""),
			strings.Join(choices, "; "))
	case len(clusters) == 1:
		return OfCluster(backups, clusters[0]), nil
	case prefix != "":
		return nil, fmt.Errorf("%s has no backup of a cluster whose ID begins with %.40q", from.Path(""), prefix)
	case len(backups) == 0:
		return nil, fmt.Errorf("%s has no file with a name like drover-TIME.backup", from.Path(""))
	}
	return OfCluster(backups, ""), nil
}

func forkError(branches []Branch, from Source) error {
	var choices []string
	for _, b := range branches {
		choices = append(choices, fmt.Sprintf("%s (%d bytes)", from.Path(b.Newest.Name), b.Newest.Bytes))
	}
	return fmt.Errorf("the backups of cluster %s have diverged, because its disks were copied or put back to a "+
		"snapshot, so name the file to use; the newest of each branch: %s", branches[0].Newest.Cluster,
		strings.Join(choices, "; "))
}

// Warnings returns what an operator should know of a listing before a restore. It is never nil.
func Warnings(backups []Entry, from Source) []string {
	warnings, seen := []string{}, map[string]bool{"": true}
	for _, e := range backups {
		if seen[e.Cluster] {
			continue
		}
		seen[e.Cluster] = true
		branches, err := Branches(OfCluster(backups, e.Cluster), from)
		switch {
		case err != nil:
			warnings = append(warnings, err.Error())
		case len(branches) > 1:
			warnings = append(warnings, forkError(branches, from).Error())
		case branches[0].Newest.Incomplete:
			warnings = append(warnings, fmt.Sprintf("%s omits a removed type, which drover cluster restore --check "+
				"names", from.Path(branches[0].Newest.Name)))
		}
	}
	return warnings
}
