/** The buttons and the dialog of admin actions. */
import { createContext, type ComponentChildren, type JSX } from 'preact';
import { useContext, useEffect, useRef, useState } from 'preact/hooks';
import type { ConsoleAction, ConsoleAnswer } from '../../state.js';
import { act } from '../api.js';
import { confirmationOf } from '../confirmations.js';
import { keepFocusNear } from '../focus.js';
import { number } from '../format.js';
import { itemLink } from '../route.js';
import { StaleContext } from '../stale-context.js';
import { Text } from './text.js';

export interface DialogHost {
  /** Shows a dialog outside the view, so that it outlives its button. Undefined for read-only viewers. */
  readonly open: ((dialog: JSX.Element) => void) | undefined;
  readonly onAnswer: () => void;
  readonly onClose: () => void;
}

export const DialogContext = createContext<DialogHost>({
  open: undefined,
  onAnswer: () => undefined,
  onClose: () => undefined,
});

/** Decided on stale data, these could run a job twice or delete what is in use. */
const NEEDS_CURRENT_DATA: ReadonlySet<ConsoleAction['type']> = new Set([
  'trigger-job',
  'rerun-tick',
  'rerun-ticks',
  'delete-job',
  'purge-queue',
]);

const MAX_FAILURES = 20;

function useIsBlocked({ type }: ConsoleAction): boolean {
  return useContext(StaleContext) && NEEDS_CURRENT_DATA.has(type);
}

interface ButtonProps {
  readonly label: string;
  /** The target of the action, for screen readers. */
  readonly target?: string;
}

/** Renders nothing for read-only viewers. */
export function DialogButton({
  label,
  target,
  dialog,
  isDisabled = false,
}: ButtonProps & { readonly dialog: JSX.Element; readonly isDisabled?: boolean }): JSX.Element | null {
  const { open } = useContext(DialogContext);
  if (!open) return null;
  return (
    <button
      type="button"
      class="step"
      disabled={isDisabled}
      aria-label={target === undefined ? undefined : `${label}: ${target}`}
      onClick={({ currentTarget }) => {
        keepFocusNear(currentTarget);
        open(dialog);
      }}
    >
      {label}
    </button>
  );
}

export function ActionButton({
  action,
  warning,
  subject,
  description,
  ...button
}: ButtonProps & Pick<DialogProps, 'action' | 'warning' | 'subject' | 'description'>): JSX.Element {
  const dialog = (
    <ActionDialog action={action} warning={warning} subject={subject} description={description} />
  );
  return <DialogButton {...button} dialog={dialog} isDisabled={useIsBlocked(action)} />;
}

function Answer({
  action,
  answer,
}: {
  readonly action: ConsoleAction;
  readonly answer: ConsoleAnswer;
}): JSX.Element {
  const { done, isUnchanged, isUnknown, says, run, failures = [] } = answer;
  return (
    <>
      <p class={`answer ${isUnchanged || isUnknown ? 'unchanged' : done ? 'good' : 'bad'}`}>{says}</p>
      {answer.isOutdated && <p>Close this dialog to see the current state.</p>}
      {failures.length > 0 && (
        <ul class="failures">
          {failures.slice(0, MAX_FAILURES).map((failure, index) => (
            <li key={index}>{failure}</li>
          ))}
          {failures.length > MAX_FAILURES && <li>and {number(failures.length - MAX_FAILURES)} more</li>}
        </ul>
      )}
      {run !== undefined && <a href={itemLink('run', run)}>View the run</a>}
      {done && action.type === 'create-job' && <a href={itemLink('job', action.job)}>View the job</a>}
    </>
  );
}

interface DialogProps {
  readonly action: ConsoleAction;
  readonly warning?: string | undefined;
  /** Form fields that edit `action`. They stay after a failure, so that the user can correct them. */
  readonly children?: ComponentChildren;
  /** Whether the fields are valid. Default true. */
  readonly isValid?: boolean;
  /** Replaces the target that the action names. */
  readonly subject?: string | undefined;
  /** Replaces the usual description of its effect. */
  readonly description?: string | undefined;
  /** Sends the action in several requests. */
  readonly perform?: () => Promise<ConsoleAnswer>;
}

/** Asks for confirmation, sends the action and shows its result. */
export function ActionDialog(props: DialogProps): JSX.Element {
  const { action, warning, subject, children, isValid = true, perform = () => act(action) } = props;
  const { onAnswer, onClose } = useContext(DialogContext);
  const dialog = useRef<HTMLDialogElement>(null);
  const closeButton = useRef<HTMLButtonElement>(null);
  const [isSending, setSending] = useState(false);
  const [answer, setAnswer] = useState<ConsoleAnswer>();
  const { title, target, description, button } = confirmationOf(action);
  const isFinished =
    answer !== undefined &&
    (answer.done || answer.isOutdated === true || children === undefined || 'perform' in props);
  const canSend = !useIsBlocked(action) && isValid && !isSending && !isFinished;

  useEffect(() => dialog.current?.showModal(), []);
  useEffect(() => closeButton.current?.focus(), [isFinished]);

  const send = async (): Promise<void> => {
    setSending(true);
    setAnswer(undefined);
    setAnswer(await perform());
    setSending(false);
    onAnswer();
  };
  const close = (): void => dialog.current?.close();

  return (
    <dialog
      ref={dialog}
      aria-labelledby="step-title"
      aria-describedby="step-says"
      onClose={onClose}
      onCancel={(event) => {
        if (isSending) event.preventDefault();
      }}
    >
      <form
        onSubmit={(event) => {
          event.preventDefault();
          if (canSend) void send();
        }}
      >
        <h2 id="step-title">{title}</h2>
        <p class="what">{action.type !== 'create-job' && <Text text={subject ?? target} limit={200} />}</p>
        <p id="step-says" hidden={isFinished}>
          {props.description ?? description}
          {warning !== undefined && <strong class="warning">{warning}</strong>}
        </p>
        {!isFinished && children}
        <div role="status">{answer && <Answer action={action} answer={answer} />}</div>
        <div class="choices">
          {isFinished ? (
            <button key="close" type="button" class="main" ref={closeButton} onClick={close}>
              Close
            </button>
          ) : (
            <>
              <button type="button" disabled={isSending} onClick={close}>
                Dismiss
              </button>
              <button class="main" disabled={!canSend}>
                {isSending ? 'Working…' : button}
              </button>
            </>
          )}
        </div>
      </form>
    </dialog>
  );
}
