/** The Leaders section: the leader, term and standbys of each election. */
import type { JSX } from 'preact';
import type { LeaderRow } from '../../state.js';
import { Since } from '../components/clock.js';
import { Replica } from '../components/replica-badges.js';
import { Rows, Section } from '../components/section.js';
import { ActionButton } from '../components/action-dialog.js';
import { Text } from '../components/text.js';
import { number } from '../format.js';

function Leader({ row }: { readonly row: LeaderRow }): JSX.Element {
  const { group, leader, fence, sinceMs, candidates } = row;
  const others = candidates - (leader === undefined ? 0 : 1);
  return (
    <li>
      <span class="name">
        <Text text={group} />
        <small>{others > 0 ? `${number(others)} on standby` : 'no standby'}</small>
      </span>
      {leader === undefined ? (
        <strong class="bad">no leader</strong>
      ) : (
        <span>
          <Replica replica={leader} />
          <small>
            {sinceMs !== undefined && (
              <>
                for <Since atMs={sinceMs} />
              </>
            )}
            {fence !== undefined && (
              <>
                {sinceMs !== undefined && ', '}
                term <Text text={fence} limit={40} />
              </>
            )}
          </small>
        </span>
      )}
      <span class="steps">
        {leader !== undefined && (
          <ActionButton action={{ type: 'resign-leader', group }} label="Change…" target={group} />
        )}
      </span>
    </li>
  );
}

export function Leaders({ leaders }: { readonly leaders: readonly LeaderRow[] }): JSX.Element {
  return (
    <Section id="leaders" title="Leaders">
      <Rows
        of={leaders}
        name="groups"
        variant="rows leaders"
        row={(row) => <Leader key={row.group} row={row} />}
      />
    </Section>
  );
}
