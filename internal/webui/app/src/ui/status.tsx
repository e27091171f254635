// The line at the bottom of every page: whether the agent responds, and the ctl command for the same page.
import { computed } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import { useTopic } from '../api/live.ts';
import { agentName, heldBack } from '../api/store.ts';
import { useActs } from './acts.tsx';
import { commandOf } from './command.ts';
import { ownDC, place } from './router.ts';
import { Ago, plain } from './words.tsx';
import { copy } from './toast.tsx';

/** The status line; the shell shows it. */
export function Status() {
  const { dc, path } = place.value;
  // Pages without rows of their own have a stream, too, so that each knows whether the agent responds.
  const raft = useTopic('raft'), state = raft.state.value;
  const leaderless = useMemo(() => computed(() => raft.rows.value.get('raft')?.LeaderAddr === ''), [raft]).value;
  const base = commandOf(path), command = base && dc !== ownDC ? `${base} -datacenter=${dc}` : base;
  useActs(command ? [{ action: 'copy-command', label: 'Copy the command for this page', run: () => copy(command) }] : []);
  return (
    <footer class="page">
      {state.kind === 'lost' ? <span class="warning">! no connection{(dc !== ownDC || agentName.value) && ` to ${plain(dc !== ownDC ? dc : agentName.value)}`} for <Ago at={state.since} word="" /></span>
        : !agentName.value ? <span>connecting</span>
        : leaderless ? <span class="critical">✕ no leader{dc !== ownDC && ` in ${plain(dc)}`}: nothing can be changed</span>
        : <span>connected to {plain(agentName.value)}{heldBack.value && ', changes every 2 s: a proxy holds back the stream'}</span>}
      {command && <button type="button" title="Copy the command" onClick={() => void copy(command)}><code>{plain(command)}</code></button>}
    </footer>
  );
}
