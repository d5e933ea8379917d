/** The page of one queue: its counts, a message that is stuck, and its messages by state. */
import type { JSX } from 'preact';
import type { StuckMessage } from '../../state.js';
import { Since } from '../components/clock.js';
import { MessageCounts } from '../components/figures.js';
import { Filters } from '../components/list-controls.js';
import { LoadStatus, Section, View } from '../components/section.js';
import { Text } from '../components/text.js';
import { itemLink } from '../route.js';
import { Messages } from '../sections/messages.js';
import {
  Oldest,
  PurgeActions,
  QueueActions,
  QueueConditions,
  RejectButton,
  Trend,
} from '../sections/queue-parts.js';
import { useResource } from '../use-resource.js';
import type { ViewProps } from './view-props.js';

const CHOICES = [
  { value: '', name: 'Waiting' },
  { value: 'in-flight', name: 'In flight' },
  { value: 'delayed', name: 'Delayed' },
  { value: 'dead', name: 'Dead letters' },
];

function Stuck({ queue, message }: { readonly queue: string; readonly message: StuckMessage }): JSX.Element {
  const { id, says, key, sinceMs, state } = message;
  return (
    <section class="banner bad problem" aria-labelledby="problem-title">
      <header>
        <h3 id="problem-title">
          A message is stuck
          {sinceMs !== undefined && (
            <>
              , for <Since atMs={sinceMs} />
            </>
          )}
        </h3>
        <span class="steps prominent">
          <RejectButton queue={queue} id={id} isInFlight={state === 'in-flight'} />
        </span>
      </header>
      <p>
        <Text text={key === undefined ? says : `${says} Its key is ${key}.`} limit={500} />
      </p>
      <a href={itemLink('queue', queue, { state })}>View the message</a>
    </section>
  );
}

export function QueuePage({ route }: ViewProps): JSX.Element {
  const { name, parameters } = route;
  const state =
    (['in-flight', 'delayed', 'dead'] as const).find((known) => known === parameters['state']) ?? 'waiting';
  const resource = useResource('queue', { name });
  const { value: row } = resource;
  return (
    <View
      title={<Text text={name} limit={200} />}
      summary={row && <QueueConditions {...row} />}
      actions={
        row && (
          <>
            <QueueActions {...row} />
            <PurgeActions {...row} />
          </>
        )
      }
    >
      <LoadStatus of={resource} />
      {row && (
        <>
          {row.stuck && <Stuck queue={name} message={row.stuck} />}
          <Section id="counts" title="Counts" summary={<Oldest {...row} />}>
            <div class="lead">
              <MessageCounts {...row} />
              <Trend {...row} />
            </div>
          </Section>
          <Section id="messages" title="Messages" summary="listed without taking them">
            <Filters route={route} parameter="state" label="Filter by state" choices={CHOICES} />
            <Messages key={state} queue={name} state={state} />
          </Section>
        </>
      )}
    </View>
  );
}
