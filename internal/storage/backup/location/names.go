package location

import (
	"strings"
	"time"
)

// A backup is named drover-TIME.backup, or drover-TIME-CLUSTER.backup if the cluster has scheduled it. Names sort by
// time.
const (
	timeLayout = "drover-20060102T150405.000Z"
	extension  = ".backup"
)

// Entry is a backup in a location.
type Entry struct {
	Name    string
	Began   time.Time
	Cluster string // the ID of the cluster that has scheduled it; empty if an operator has taken it
	Bytes   int64
}

// Name returns that of a backup. cluster is empty if an operator takes it.
func Name(began time.Time, cluster string) string {
	if cluster != "" {
		cluster = "-" + cluster
	}
	return began.UTC().Format(timeLayout) + cluster + extension
}

func parseName(name string) (e Entry, ok bool) {
	stem, ok := strings.CutSuffix(name, extension)
	if !ok || len(stem) < len(timeLayout) {
		return Entry{}, false
	}
	began, err := time.Parse(timeLayout, stem[:len(timeLayout)])
	e = Entry{Name: name, Began: began, Cluster: strings.TrimPrefix(stem[len(timeLayout):], "-")}
	isID := e.Cluster == "" || len(e.Cluster) == 36 && strings.Trim(e.Cluster, "0123456789abcdef-") == ""
	return e, err == nil && isID && Name(began, e.Cluster) == name
}
