import { createContext, type JSX } from 'preact';
import { useContext, useEffect, useRef, useState } from 'preact/hooks';
import type { ConsoleAction, ConsoleAnswer } from '../state.js';
import { act } from './call.js';
import { questionOf } from './steps.js';
import { Text } from './text.js';

/** Undefined for who may only look. */
export const AskContext = createContext<((action: ConsoleAction) => void) | undefined>(undefined);

interface StepProps {
  readonly action: ConsoleAction;
  readonly says: string;
  /** What it is about, for those who hear the button and do not see its place. */
  readonly of: string;
}

/** The button of a step; nothing for who may only look. */
export function Step({ action, says, of }: StepProps): JSX.Element | null {
  const ask = useContext(AskContext);
  if (!ask) return null;
  return (
    <button type="button" class="step" aria-label={`${says}: ${of}`} onClick={() => ask(action)}>
      {says}
    </button>
  );
}

interface DialogProps {
  readonly action: ConsoleAction;
  readonly onClose: () => void;
}

/** Asks once more, and then says what became of it. */
export function StepDialog({ action, onClose }: DialogProps): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  const [isSent, setSent] = useState(false);
  const [answer, setAnswer] = useState<ConsoleAnswer>();
  const { title, what, says, button } = questionOf(action);

  useEffect(() => dialog.current?.showModal(), []);

  const send = async (): Promise<void> => {
    setSent(true);
    setAnswer(await act(action));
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
            <button type="button" class="main" disabled={isSent} onClick={() => void send()}>
              {isSent ? 'Working…' : button}
            </button>
          </>
        )}
      </form>
    </dialog>
  );
}
