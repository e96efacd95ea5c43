package config

import (
	"strings"
	"time"
)

// Backup schedules backups.
type Backup struct {
	To       string // a directory or an s3:// URL; empty: none are scheduled
	Every    time.Duration
	Keep     time.Duration // 0: for ever
	Endpoint string
}

var backupTable = table{
	name: "backup",
	doc:  "Scheduled backups. Give all coordinators the same values. See docs/operations/backup.md.",
	keys: []key{
		{name: "to", field: func(c *Config, _ int) any { return &c.Backup.To },
			doc: "s3://BUCKET/PREFIX, or a directory that all coordinators share. Empty turns scheduled backups off."},
		{name: "every", field: func(c *Config, _ int) any { return &c.Backup.Every },
			doc: "Interval between backups. At least 1s."},
		{name: "keep", field: func(c *Config, _ int) any { return &c.Backup.Keep },
			doc: "Age at which this cluster's scheduled backups are deleted, such as 30d. The newest three " +
				"stay, or fewer if this spans fewer intervals. 0s keeps all."},
		{name: "endpoint", field: func(c *Config, _ int) any { return &c.Backup.Endpoint },
			doc: "URL of the S3 server. Defaults to AWS_ENDPOINT_URL, or else Amazon S3. Credentials and the region " +
				"come from the AWS_ variables."},
	},
}

func (k *checks) backup() {
	b := k.c.Backup
	scheme, bucket, isURL := strings.Cut(b.To, "://")
	switch {
	case b.To == "":
		return
	case isURL && (scheme != "s3" || strings.Trim(bucket, "/") == "" || strings.ContainsAny(bucket, "@?#")):
		k.add("backup.to", "is not a location: want s3://BUCKET/PREFIX without credentials or a query, or a directory")
	case !isURL && strings.HasPrefix(b.To, "s3:"):
		k.add("backup.to", "is not a location: a bucket is written s3://BUCKET/PREFIX")
	case !isURL && b.Endpoint != "":
		k.add("backup.endpoint", "is set, but backup.to is a directory: remove it, or write s3://BUCKET/PREFIX")
	}
	hasScheme := strings.HasPrefix(b.Endpoint, "http://") || strings.HasPrefix(b.Endpoint, "https://")
	if b.Endpoint != "" && (!hasScheme || strings.ContainsAny(b.Endpoint, "@?#")) {
		k.add("backup.endpoint", "is not a server's URL: want http://HOST:PORT or https://HOST:PORT")
	}
	if b.Every < time.Second {
		k.add("backup.every", "%s is too short (want at least 1s)", formatDuration(b.Every))
	}
}
