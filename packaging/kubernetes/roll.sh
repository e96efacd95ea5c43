#!/bin/sh
# Replaces the pods of the StatefulSet NAME (default drover) that differ from its template, one at a time.
#
#   packaging/kubernetes/roll.sh [NAME] [KUBECTL_FLAGS]    such as --namespace prod
#
# A ready pod is replaced only while all others are ready. Pods are evicted, not deleted, so the disruption budget also
# covers a concurrent drain of a worker. If the budget refuses a pod whose node is not running, that pod is deleted. So
# is a single node that is to be joined by others, which cannot become ready before that.
#
# The script can be interrupted and run again. It fails after TIMEOUT seconds (default 600) without progress.
set -eu

name=drover
case ${1-} in
[!-]*)
	name=$1
	shift
	;;
esac
timeout=${TIMEOUT:-600}
deadline=$(($(date +%s) + timeout))
said=
fields='{.metadata.name},{.metadata.labels.controller-revision-hash},'
fields=$fields'{.status.conditions[?(@.type=="Ready")].status},{.metadata.deletionTimestamp},'
fields=$fields'{.status.containerStatuses[?(@.name=="drover")].state.running.startedAt},'
fields=$fields'{.spec.containers[?(@.name=="drover")].env[?(@.name=="DROVER_GOSSIP_JOIN")].value}'

while :; do
	state=$(kubectl "$@" get statefulset "$name" -o jsonpath='{.metadata.namespace} {.spec.replicas}
{.metadata.generation} {.status.observedGeneration} {.status.updateRevision}')
	pods=$(kubectl "$@" get pods -l "app=$name" -o jsonpath='{range .items[*]}'"$fields"'{"\n"}{end}')
	{
		read -r namespace replicas
		read -r generation observed revision
	} <<-END
		$state
	END

	ready=0 unready='' outdated='' broken='' stopped='' single=''
	while IFS=, read -r pod hash is_ready deleted running join; do
		case ${pod#"$name"-} in '' | *[!0-9]*) continue ;; esac
		if [ "$is_ready" = True ] && [ -z "$deleted" ]; then
			ready=$((ready + 1))
			[ "$hash" = "$revision" ] || outdated=$pod
			[ "$hash" = "$revision" ] || [ "$join" != "[]" ] || single=$pod
		else
			unready="$unready $pod"
			if [ "$hash" != "$revision" ] && [ -z "$deleted" ]; then
				broken=$pod
				[ -n "$running" ] || stopped=$pod
			fi
		fi
	done <<-END
		$pods
	END

	next='' why="$ready of $replicas pods are ready${unready:+; not ready:$unready}"
	if [ "$generation" != "$observed" ]; then
		why="Kubernetes has not processed the StatefulSet's change yet"
	elif [ -n "$broken" ]; then
		next=${stopped:-$broken} # the new template may repair it
	elif [ -n "$single" ] && [ "$ready" -eq 1 ] && [ "$replicas" -gt 1 ]; then
		next=$single stopped=$single # a single node admits no others until it has gossip.join
	elif [ "$ready" -eq "$replicas" ]; then
		next=$outdated
		if [ -z "$next" ]; then
			echo "all $replicas pods are up to date and ready"
			exit 0
		fi
	fi

	if [ -n "$next" ]; then
		# With two pods down, the budget refuses both. A node that is not running has no vote or replica to lose.
		if why=$(printf '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"%s"}}' "$next" |
			kubectl "$@" create --raw "/api/v1/namespaces/$namespace/pods/$next/eviction" -f - 2>&1) ||
			{ [ "$next" = "$stopped" ] && why=$(kubectl "$@" delete pod "$next" --wait=false 2>&1); }; then
			echo "replacing $next"
			deadline=$(($(date +%s) + timeout))
			continue
		fi
		why="$next cannot be evicted: $why"
	fi
	if [ "$(date +%s)" -ge "$deadline" ]; then
		echo "roll.sh: no progress for $timeout s: $why" >&2
		echo "Check the pods with kubectl describe and kubectl logs, then run this again." >&2
		exit 1
	fi
	[ "$why" = "$said" ] || echo "waiting: $why"
	said=$why
	sleep 2
done
