// Acts: what can be done on a screen, by button, key and palette.
import { signal } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import { missingRuleSignal, type Permission } from '../api/rights.ts';
import { shortcutFor, type Action } from './keys.ts';
import { showToast } from './toast.tsx';

export interface Operation {
  /** The action of the dashboard's key map that this is, which also determines the key: 'delete', 'maintenance', 'edit'. */
  action: Action;
  /** Text of the button: "Deregister", or "Deregister…" if it asks something first. */
  label: string;
  /** Permissions. Without them the act is greyed and names the missing rule. */
  permissions?: Permission[];
  /** Why it is not possible now: "the cluster has no leader". '' or undefined if it is. */
  disabledReason?: string;
  /** Leaves its key to another act with the same action: the list as a file to an editor that saves. */
  lowPriority?: boolean;
  /** Does it. An error is shown to the user. */
  run(): unknown;
}

interface OperationGroup {
  operations: Operation[];
  /** The list to which the acts belong: while it has the focus, its acts come first. */
  list?: { current: HTMLElement | null };
}

/** The acts of all mounted components, the latest last. */
const groups = signal<OperationGroup[]>([]);

/** Offers acts while the component is mounted: their keys work, and the palette lists them. Buttons are separate: <Buttons>. */
export function useOperations(operations: Operation[], list?: OperationGroup['list']): void {
  const group = useRef<OperationGroup>({ operations, list });
  group.current.operations = operations;
  useEffect(() => {
    const h = group.current;
    groups.value = [...groups.value, h];
    return () => void (groups.value = groups.value.filter(x => x !== h));
  }, []);
}

/** All offered acts: those of the list with the focus, then those of the component that was mounted last. */
export function availableOperations(): Operation[] {
  const hasFocus = (h: OperationGroup) => !!h.list?.current?.contains(document.activeElement);
  return groups.value.toReversed().sort((a, b) => Number(hasFocus(b)) - Number(hasFocus(a))).flatMap(h => h.operations)
    .sort((a, b) => Number(!!a.lowPriority) - Number(!!b.lowPriority));
}

/** Why an act is impossible, or ''. */
export const disabledReasonFor = (op: Operation): string => op.disabledReason || (op.permissions ? missingRuleSignal(op.permissions).value && `your token lacks ${missingRuleSignal(op.permissions).value}` : '');

/** Does an act, unless it is impossible, and shows its error. */
export async function runOperation(op: Operation): Promise<void> {
  const why = disabledReasonFor(op);
  if (why) return showToast(`${op.label.replace('…', '')} is not possible: ${why}`, { neutral: true, copyText: op.disabledReason || !op.permissions ? undefined : missingRuleSignal(op.permissions).value });
  try {
    await op.run();
  } catch (e) {
    showToast((e as Error).message, { failed: true });
  }
}

/** Buttons for acts. Impossible ones are greyed and say why. */
export function OperationButtons({ operations }: { operations: Operation[] }) {
  return (
    <span class="buttons">
      {operations.map(op => {
        const why = disabledReasonFor(op), key = shortcutFor(op.action);
        return (
          <button type="button" key={op.action} aria-disabled={!!why} title={why || undefined} onClick={() => void runOperation(op)}>
            {op.label}
            {key && <kbd>{key}</kbd>}
          </button>
        );
      })}
    </span>
  );
}
