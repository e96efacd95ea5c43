package consensus

// zoneVotes is the number of voters in each zone. Servers without a zone count as one zone.
type zoneVotes map[string]int

func (v voterSet) byZone() zoneVotes {
	votes := zoneVotes{}
	for _, s := range v {
		votes[s.Zone]++
	}
	return votes
}
