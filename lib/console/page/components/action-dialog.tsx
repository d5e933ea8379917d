/** The buttons and the confirmation dialog of admin actions. */
import { createContext, type JSX } from 'preact';
import { useContext, useEffect, useRef, useState } from 'preact/hooks';
import type { ConsoleAction, ConsoleAnswer } from '../../state.js';
import { act } from '../api.js';
import { StaleContext } from '../stale-context.js';
import { confirmationOf } from '../confirmations.js';
import { Text } from './text.js';

/** Opens the dialog. Undefined for read-only viewers. */
export const ConfirmContext = createContext<((action: ConsoleAction) => void) | undefined>(undefined);

/** Increases after each action, so that lists outside the shared snapshot reload. */
export const ActionCountContext = createContext(0);

/** Decided on stale data, these could run a job twice or delete one that is in use. */
const NEEDS_CURRENT_DATA: ReadonlySet<ConsoleAction['type']> = new Set([
  'trigger-job',
  'rerun-tick',
  'delete-job',
]);

function useIsBlocked({ type }: ConsoleAction): boolean {
  return useContext(StaleContext) && NEEDS_CURRENT_DATA.has(type);
}

interface ActionButtonProps {
  readonly action: ConsoleAction;
  readonly label: string;
  /** The target of the action, for screen readers. */
  readonly target: string;
}

/** Renders nothing for read-only viewers. */
export function ActionButton({ action, label, target }: ActionButtonProps): JSX.Element | null {
  const ask = useContext(ConfirmContext);
  const isBlocked = useIsBlocked(action);
  if (!ask) return null;
  return (
    <button
      type="button"
      class="step"
      disabled={isBlocked}
      aria-label={`${label}: ${target}`}
      onClick={() => ask(action)}
    >
      {label}
    </button>
  );
}

interface DialogProps {
  readonly action: ConsoleAction;
  readonly warning: string | undefined;
  readonly onAnswer: () => void;
  readonly onClose: () => void;
}

/** Asks for confirmation, sends the action and shows its result. */
export function ActionDialog({ action, warning, onAnswer, onClose }: DialogProps): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  const [isSent, setSent] = useState(false);
  const [answer, setAnswer] = useState<ConsoleAnswer>();
  const { title, target, description, button } = confirmationOf(action);
  const isBlocked = useIsBlocked(action);

  useEffect(() => dialog.current?.showModal(), []);

  const send = async (): Promise<void> => {
    setSent(true);
    setAnswer(await act(action));
    onAnswer();
  };

  return (
    <dialog
      ref={dialog}
      aria-labelledby="step-title"
      aria-describedby="step-says"
      onClose={onClose}
      onCancel={(event) => {
        if (isSent && !answer) event.preventDefault();
      }}
    >
      <h2 id="step-title">{title}</h2>
      <p class="what">
        <Text text={target} limit={200} />
      </p>
      <p id="step-says" hidden={answer !== undefined}>
        {description}
        {!isSent && warning !== undefined && <strong class="warning">{warning}</strong>}
      </p>
      <p role="status" class={`answer ${answer?.done === false ? 'bad' : 'good'}`}>
        {answer?.says}
      </p>
      <form method="dialog" class="choices">
        {answer ? (
          <button class="main" ref={(close) => close?.focus()}>
            Close
          </button>
        ) : (
          <>
            <button disabled={isSent}>Dismiss</button>
            <button type="button" class="main" disabled={isSent || isBlocked} onClick={() => void send()}>
              {isSent ? 'Working…' : button}
            </button>
          </>
        )}
      </form>
    </dialog>
  );
}
