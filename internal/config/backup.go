package config

import (
	"cmp"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/tomldoc"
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
		{name: "recipients", field: func(c *Config, _ int) any { return &c.BackupRecipients },
			doc: "Public keys from age-keygen. The backups of all schedules, and those of drover cluster backup, " +
				"are encrypted to each of them. If it is empty, they are not encrypted."},
		{name: "allow_unencrypted", field: func(c *Config, _ int) any { return &c.BackupAllowUnencrypted },
			example: "false",
			doc: "Confirms that recipients was removed on purpose. Otherwise a node without recipients refuses to " +
				"take a backup after an encrypted one."},
	},
}

var typeBackupKeys = []key{
	{name: "backup.to", field: func(c *Config, i int) any { return &c.Types[i].Backup.To },
		example: `"s3://eu-bucket/drover"`,
		doc: "Location of this type's scheduled backups, instead of that of [backup]. Types with the same location " +
			"are backed up together."},
	{name: "backup.every", field: func(c *Config, i int) any { return &c.Types[i].Backup.Every }, example: `"10m"`,
		doc: "Interval between this type's backups. Defaults to that of [backup]."},
	{name: "backup.keep", field: func(c *Config, i int) any { return &c.Types[i].Backup.Keep }, example: `"7d"`,
		doc: "Age at which this type's backups are deleted. 0s keeps all. Defaults to that of [backup]."},
	{name: "backup.endpoint", field: func(c *Config, i int) any { return &c.Types[i].Backup.Endpoint },
		example: `"https://s3.eu-central-1.amazonaws.com"`,
		doc:     "URL of the S3 server for this type's backups. Defaults to that of [backup]."},
}

// inheritBackups completes the schedule of each type that has a location.
func (l *loader) inheritBackups() {
	for i := range l.config.Types {
		b, general := &l.config.Types[i].Backup, l.config.Backup
		if b.To == "" {
			continue
		}
		b.Every = cmp.Or(b.Every, general.Every)
		if _, set := l.set[tomldoc.Index("type", i)+".backup.keep"]; !set {
			b.Keep = cmp.Or(b.Keep, general.Keep)
		}
		if strings.HasPrefix(b.To, "s3://") {
			b.Endpoint = cmp.Or(b.Endpoint, general.Endpoint)
		}
	}
}

// BackupSchedule is one series of backups.
type BackupSchedule struct {
	Backup
	Types []string // sorted; empty for [backup]
}

// BackupSchedules returns a schedule for each location, beginning with that of [backup].
func BackupSchedules(c *Config) (schedules []BackupSchedule) {
	if c.Backup.To != "" {
		schedules = append(schedules, BackupSchedule{Backup: c.Backup})
	}
	for _, t := range c.Types {
		i := slices.IndexFunc(schedules, func(s BackupSchedule) bool { return s.Backup == t.Backup })
		if i >= 0 {
			schedules[i].Types = append(schedules[i].Types, t.Name)
			slices.Sort(schedules[i].Types)
		} else if t.Backup.To != "" {
			schedules = append(schedules, BackupSchedule{t.Backup, []string{t.Name}})
		}
	}
	return schedules
}

// sharesLocation ignores the endpoints, because one server may have several.
func (b Backup) sharesLocation(other Backup) bool {
	return other.To != "" && path.Clean(b.To) == path.Clean(other.To)
}

func (k *checks) backup() {
	for i, key := range k.c.BackupRecipients {
		if !strings.HasPrefix(key, "age1") { // not quoted, in case it is private
			k.add("backup.recipients", "key %d is not a public key: want age1…, as age-keygen -y prints it", i+1)
		}
	}
	if k.c.BackupAllowUnencrypted && len(k.c.BackupRecipients) > 0 {
		k.add("backup.allow_unencrypted", "is set together with backup.recipients: remove one of them")
	}
	k.schedule("backup", k.c.Backup)
	for i, t := range k.c.Types {
		b, table := t.Backup, tomldoc.Index("type", i)+".backup"
		other := slices.IndexFunc(k.c.Types[:i], func(o Type) bool { return b.sharesLocation(o.Backup) })
		switch {
		case b == Backup{}:
		case b.To == "":
			k.add(table+".to", "is missing: a type with its own schedule needs its own location")
		case t.Persistence == PersistMemory:
			k.add(table+".to", `is set, but the type stores no state: remove it, or set persistence = "embedded"`)
		case b.sharesLocation(k.c.Backup):
			k.add(table+".to", "is also the location of [backup]: remove it, or name another directory or prefix")
		case other >= 0 && k.c.Types[other].Backup != b:
			k.add(table+".to", "is also the location of type %s: give both the same backup settings, or name "+
				"another directory or prefix", k.c.Types[other].Name)
		default:
			k.schedule(table, b)
		}
	}
}

func (k *checks) schedule(table string, b Backup) {
	scheme, bucket, isURL := strings.Cut(b.To, "://")
	switch {
	case b.To == "":
		return
	case isURL && (scheme != "s3" || strings.Trim(bucket, "/") == "" || strings.ContainsAny(bucket, "@?#")):
		k.add(table+".to", "is not a location: want s3://BUCKET/PREFIX without credentials or a query, or a directory")
	case !isURL && strings.HasPrefix(b.To, "s3:"):
		k.add(table+".to", "is not a location: a bucket is written s3://BUCKET/PREFIX")
	case !isURL && b.Endpoint != "":
		k.add(table+".endpoint", "is set, but backup.to is a directory: remove it, or write s3://BUCKET/PREFIX")
	}
	hasScheme := strings.HasPrefix(b.Endpoint, "http://") || strings.HasPrefix(b.Endpoint, "https://")
	if b.Endpoint != "" && (!hasScheme || strings.ContainsAny(b.Endpoint, "@?#")) {
		k.add(table+".endpoint", "is not a server's URL: want http://HOST:PORT or https://HOST:PORT")
	}
	if b.Every < time.Second {
		k.add(table+".every", "%s is too short (want at least 1s)", formatDuration(b.Every))
	}
}
