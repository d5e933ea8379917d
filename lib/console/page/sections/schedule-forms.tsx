/** The dialogs that create a stored job and edit a schedule, with a preview of the next ticks. */
import type { ComponentChildren, JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { JobDetails, ScheduleFields, TickPreview } from '../../state.js';
import { ApiError, read } from '../api.js';
import { ActionDialog } from '../components/action-dialog.js';
import { inputOfPattern, type ScheduleKind } from '../schedule.js';
import { Schedule, Ticks } from './job-parts.js';

const DEBOUNCE_MS = 250;
const RETRY_MS = 3_000;
const VIEWER_ZONE = new Intl.DateTimeFormat().resolvedOptions().timeZone;

const KINDS = {
  cron: { name: 'Cron expression', example: 'e.g. 0 9 * * 1-5' },
  every: { name: 'Interval', example: 'e.g. 15m' },
  at: { name: 'One time', example: 'e.g. 2030-01-31T09:00:00+01:00' },
} as const;
const PAST_TIMES = {
  due: 'This time has passed, so the job runs at once.',
  paused: 'This time has passed, so the job runs as soon as it is resumed.',
  used: 'The job has already had this time, so saving it starts no run. Choose another time, or use Run.',
  missed: 'This time is over 5 min ago, and the job skips late runs, so it will be reported as missed.',
} as const;
const RECURRING_KINDS = ['cron', 'every'] as const;
const ALL_KINDS = [...RECURRING_KINDS, 'at'] as const;

/** The server evaluates the schedule, so that the preview is what will run. Undefined until it has. */
function usePreview(fields: ScheduleFields, job: string | undefined): TickPreview | undefined {
  const key = JSON.stringify({ ...fields, job });
  const [result, setResult] = useState<{ readonly key: string; readonly preview: TickPreview }>();
  useEffect(() => {
    const query = JSON.parse(key) as Record<string, string>;
    if (Object.values(query).includes('')) return undefined;
    let isCurrent = true;
    const load = async (): Promise<void> => {
      const preview = await read('ticks', query).catch((error: unknown) => {
        if (isCurrent) timer = setTimeout(() => void load(), RETRY_MS);
        return { ticks: [], problem: error instanceof ApiError ? error.message : 'The preview failed.' };
      });
      if (isCurrent) setResult({ key, preview });
    };
    let timer = setTimeout(() => void load(), DEBOUNCE_MS);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [key]);
  return result?.key === key ? result.preview : undefined;
}

function Preview({
  preview,
  zone,
}: {
  readonly preview: TickPreview | undefined;
  readonly zone: string | undefined;
}): JSX.Element {
  return (
    <div class="preview" aria-live="polite">
      {!preview && <p class="quiet">The next ticks appear here.</p>}
      {preview?.problem !== undefined && <p class="bad">{preview.problem}</p>}
      {preview?.pattern !== undefined && (
        <>
          <strong>
            <Schedule pattern={preview.pattern} />
          </strong>
          <Ticks ticks={preview.ticks} zone={zone} />
          {preview.past && <p class="warning">{PAST_TIMES[preview.past]}</p>}
        </>
      )}
    </div>
  );
}

function Field({
  label,
  children,
}: {
  readonly label: string;
  readonly children: ComponentChildren;
}): JSX.Element {
  return (
    <label class="field">
      <span>{label}</span>
      {children}
    </label>
  );
}

interface TextFieldProps {
  readonly label: string;
  readonly placeholder: string;
  readonly maxLength?: number;
  readonly value: string;
  readonly onChange: (value: string) => void;
}

/** The attributes of a required input for names and expressions, which the browser must not correct. */
function inputOf({ value, onChange }: Pick<TextFieldProps, 'value' | 'onChange'>) {
  return {
    type: 'text',
    required: true,
    autocomplete: 'off',
    autocapitalize: 'off',
    spellcheck: false,
    value,
    onInput: (event: { readonly currentTarget: HTMLInputElement }) => onChange(event.currentTarget.value),
  } as const;
}

function TextField({ label, placeholder, maxLength, ...field }: TextFieldProps): JSX.Element {
  return (
    <Field label={label}>
      <input {...inputOf(field)} placeholder={placeholder} maxLength={maxLength} />
    </Field>
  );
}

function ZoneField(field: Pick<TextFieldProps, 'value' | 'onChange'>): JSX.Element {
  return (
    <>
      <Field label="Time zone">
        <input {...inputOf(field)} placeholder="e.g. Europe/Berlin" list="zones" />
      </Field>
      <datalist id="zones">
        {Intl.supportedValuesOf('timeZone').map((zone) => (
          <option key={zone} value={zone} />
        ))}
      </datalist>
    </>
  );
}

interface ScheduleForm {
  readonly fields: ScheduleFields;
  readonly isValid: boolean;
  readonly inputs: JSX.Element;
}

/** A cron expression is always sent with its zone, so that the preview and the job cannot use different defaults. */
function useScheduleForm(kinds: readonly ScheduleKind[], edited?: JobDetails): ScheduleForm {
  const { job, pattern = '', zone = VIEWER_ZONE } = edited ?? {};
  const initial = inputOfPattern(pattern);
  const [kind, setKind] = useState(kinds.includes(initial.kind) ? initial.kind : 'cron');
  const [values, setValues] = useState({ cron: '', every: '', at: '', [initial.kind]: initial.text });
  const [timeZone, setTimeZone] = useState(zone);
  const fields: ScheduleFields = {
    [kind]: values[kind].trim(),
    ...(kind === 'cron' && { timeZone: timeZone.trim() }),
  };
  const preview = usePreview(fields, job);
  const inputs = (
    <>
      <div class="kinds" role="radiogroup" aria-label="Kind of schedule">
        {kinds.map((one) => (
          <label key={one}>
            <input type="radio" name="kind" checked={one === kind} onChange={() => setKind(one)} />
            {KINDS[one].name}
          </label>
        ))}
      </div>
      <TextField
        label={KINDS[kind].name}
        placeholder={KINDS[kind].example}
        value={values[kind]}
        onChange={(value) => setValues({ ...values, [kind]: value })}
      />
      {kind === 'cron' && <ZoneField value={timeZone} onChange={setTimeZone} />}
      <Preview preview={preview} zone={fields.timeZone} />
    </>
  );
  return { fields, isValid: preview?.pattern !== undefined, inputs };
}

/** Only a stored job can be given a single time. */
export function EditSchedule(details: JobDetails): JSX.Element {
  const { job, version, handler } = details;
  const kinds = handler === undefined ? RECURRING_KINDS : ALL_KINDS;
  const { fields, isValid, inputs } = useScheduleForm(kinds, details);
  return (
    <ActionDialog action={{ type: 'reschedule-job', job, version, ...fields }} isValid={isValid}>
      <div class="fields">{inputs}</div>
    </ActionDialog>
  );
}

export function CreateJob({ handlers }: { readonly handlers: readonly string[] }): JSX.Element {
  const [job, setJob] = useState('');
  const [handler, setHandler] = useState(handlers[0] ?? '');
  const [data, setData] = useState('');
  const { fields, isValid, inputs } = useScheduleForm(ALL_KINDS);
  return (
    <ActionDialog
      action={{
        type: 'create-job',
        job: job.trim(),
        handler,
        ...fields,
        ...(data.trim() !== '' && { data }),
      }}
      isValid={job.trim() !== '' && isValid}
    >
      <div class="fields">
        <TextField label="Name" placeholder="e.g. report:42" maxLength={150} value={job} onChange={setJob} />
        <Field label="Handler">
          <select value={handler} onChange={(event) => setHandler(event.currentTarget.value)}>
            {handlers.map((name) => (
              <option key={name} value={name}>
                {name}
              </option>
            ))}
          </select>
        </Field>
        {inputs}
        <Field label="Payload (JSON, optional)">
          <textarea
            rows={3}
            placeholder='e.g. {"customer": 42}'
            spellcheck={false}
            value={data}
            onInput={(event) => setData(event.currentTarget.value)}
          />
        </Field>
      </div>
    </ActionDialog>
  );
}
