// The status bar at the bottom of every page: the connection state and the equivalent ctl command.
import { computed } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import { useTopic } from '../api/live.ts';
import { agentName, proxyBuffers } from '../api/store.ts';
import { useOperations } from './operations.tsx';
import { commandForPath } from './command.ts';
import { localDC, route } from './router.ts';
import { escapeInvisible, TimeAgo } from './display.tsx';
import { copyToClipboard } from './toast.tsx';

/** Renders the status bar, for the app shell. */
export function StatusBar() {
  const { dc, path } = route.value;
  // Pages without live rows also keep a stream open, so that each knows whether the agent is reachable.
  const raft = useTopic('raft'), state = raft.state.value;
  const leaderless = useMemo(() => computed(() => raft.rows.value.get('raft')?.LeaderAddr === ''), [raft]).value;
  const base = commandForPath(path), command = base && dc !== localDC ? `${base} -datacenter=${dc}` : base;
  useOperations(command ? [{ action: 'copy-command', label: 'Copy the equivalent ctl command', run: () => copyToClipboard(command) }] : []);
  return (
    <footer class="page">
      {state.kind === 'lost' ? <span class="warning">! no connection{(dc !== localDC || agentName.value) && ` to ${escapeInvisible(dc !== localDC ? dc : agentName.value)}`} for <TimeAgo at={state.since} suffix="" /></span>
        : !agentName.value ? <span>connecting</span>
        : leaderless ? <span class="critical">✕ no leader{dc !== localDC && ` in ${escapeInvisible(dc)}`}: writes will fail</span>
        : <span>connected to {escapeInvisible(agentName.value)}{proxyBuffers.value && ', updating every 2 s because a proxy is buffering the stream'}</span>}
      {command && <button type="button" title="Copy command" onClick={() => void copyToClipboard(command)}><code>{escapeInvisible(command)}</code></button>}
    </footer>
  );
}
