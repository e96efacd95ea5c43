package protocol

// VersionOfReleases brings named runs of entity upgrades, dry runs on a shadow, reverts that delete later entities, and
// counts of the states of each version.
const VersionOfReleases = 12
