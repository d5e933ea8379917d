import { createContext, type JSX } from 'preact';
import { useContext, useEffect, useRef, useState } from 'preact/hooks';
import type { ConsoleAction, ConsoleAnswer } from '../state.js';
import { act } from './call.js';
import { StaleContext } from './stale-context.js';
import { questionOf } from './steps.js';
import { Text } from './text.js';

/** Undefined for who may only look. */
export const AskContext = createContext<((action: ConsoleAction) => void) | undefined>(undefined);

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

interface StepProps {
  readonly action: ConsoleAction;
  readonly says: string;
  /** What it is about, for those who hear the button and do not see its place. */
  readonly of: string;
}

/** The button of a step; nothing for who may only look. */
export function Step({ action, says, of }: StepProps): JSX.Element | null {
  const ask = useContext(AskContext);
  const isBlocked = useIsBlocked(action);
  if (!ask) return null;
  return (
    <button
      type="button"
      class="step"
      disabled={isBlocked}
      aria-label={`${says}: ${of}`}
      onClick={() => ask(action)}
    >
      {says}
    </button>
  );
}

interface DialogProps {
  readonly action: ConsoleAction;
  readonly warning: string | undefined;
  readonly onAnswer: () => void;
  readonly onClose: () => void;
}

/** Asks once more, and then says what became of it. */
export function StepDialog({ action, warning, onAnswer, onClose }: DialogProps): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  const [isSent, setSent] = useState(false);
  const [answer, setAnswer] = useState<ConsoleAnswer>();
  const { title, what, says, button } = questionOf(action);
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
        <Text text={what} limit={200} />
      </p>
      <p id="step-says" hidden={answer !== undefined}>
        {says}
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
