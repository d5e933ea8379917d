/**
 * The subset of etcd's `rpc.proto` that this backend needs, with the original field numbers. Other fields are skipped when
 * decoding. Keys and values are bytes in etcd and strings here.
 */

/** A 64-bit integer. */
type Long = string;

export interface Header {
  readonly revision: Long;
}

export interface AnyResponse {
  readonly header?: { readonly raftTerm?: number; readonly revision?: Long } | null;
}

export interface KeyValue {
  readonly key: string;
  readonly createRevision: Long;
  readonly modRevision: Long;
  readonly value: string;
  /** '0' if the key has no lease. */
  readonly lease: Long;
}

export interface RangeRequest {
  readonly key: string;
  /** The exclusive end of the range. Omit it to read one key. */
  readonly rangeEnd?: string;
  readonly limit?: number | undefined;
  /** Reads a past revision, unless it was compacted. */
  readonly revision?: Long;
  readonly sortOrder?: 'ASCEND' | 'DESCEND' | undefined;
  readonly sortTarget?: 'KEY' | 'CREATE';
  readonly keysOnly?: boolean;
  readonly countOnly?: boolean;
  readonly maxCreateRevision?: Long | undefined;
}

export interface RangeResponse {
  readonly header: Header | null;
  readonly kvs: readonly KeyValue[];
  readonly more: boolean;
  /** The number of keys in the range, regardless of the limit. */
  readonly count: Long;
}

export interface PutRequest {
  readonly key: string;
  readonly value?: string;
  readonly lease?: Long;
  /** Keeps the current lease. Rejected if the key does not exist. */
  readonly ignoreLease?: boolean;
  readonly ignoreValue?: boolean;
}

export interface Operation {
  readonly requestRange?: RangeRequest;
  readonly requestPut?: PutRequest;
  readonly requestDeleteRange?: { readonly key: string; readonly rangeEnd?: string };
}

export interface Outcome {
  readonly responseRange?: RangeResponse | null;
  readonly responseDeleteRange?: { readonly deleted: Long } | null;
}

/** A missing key has revision 0. */
export type Compare = { readonly key: string; readonly rangeEnd?: string } & (
  | { readonly target: 'CREATE'; readonly createRevision: Long }
  | { readonly target: 'MOD'; readonly modRevision: Long }
  | { readonly target: 'LEASE'; readonly lease: Long }
  | { readonly target: 'VALUE'; readonly result: 'GREATER' | 'LESS'; readonly value: string }
);

export interface TxnRequest {
  readonly compare?: readonly Compare[];
  readonly success: readonly Operation[];
  readonly failure?: readonly Operation[];
}

export interface TxnResponse {
  readonly header: Header;
  readonly succeeded: boolean;
  readonly responses: readonly Outcome[];
}

export interface WatchRequest {
  readonly createRequest?: {
    readonly key: string;
    readonly rangeEnd?: string;
    readonly filters?: readonly 'NOPUT'[];
    readonly watchId: number;
  };
  readonly cancelRequest?: { readonly watchId: number };
}

/** A put or a deletion. */
export interface Event {
  /** A deletion carries only the key and the revision. */
  readonly kv: KeyValue;
}

export interface WatchResponse {
  readonly header: Header;
  /** '-1' if the server rejected the watch. */
  readonly watchId: Long;
  readonly created: boolean;
  readonly canceled: boolean;
  readonly cancelReason: string;
  readonly events: readonly Event[];
}

export interface StatusResponse {
  readonly header: { readonly memberId: Long };
  readonly version: string;
  /** '0' if there is no leader. */
  readonly leader: Long;
  readonly dbSizeInUse: Long;
  readonly isLearner: boolean;
}

export interface AlarmResponse {
  readonly alarms: readonly { readonly memberId: Long; readonly alarm: string }[];
}

/** Request and response types by method path. */
export interface Methods {
  'KV/Txn': [TxnRequest, TxnResponse];
  'KV/Range': [RangeRequest, RangeResponse];
  'Watch/Watch': [WatchRequest, WatchResponse];
  'Lease/LeaseGrant': [{ readonly TTL: number }, { readonly ID: Long; readonly TTL: Long }];
  'Lease/LeaseRevoke': [{ readonly ID: Long }, object];
  'Lease/LeaseKeepAlive': [{ readonly ID: Long }, { readonly TTL: Long }];
  'Lease/LeaseTimeToLive': [
    { readonly ID: Long; readonly keys?: boolean },
    { readonly TTL: Long; readonly keys: readonly string[] },
  ];
  'Cluster/MemberList': [object, { readonly members: readonly { readonly isLearner: boolean }[] }];
  'Maintenance/Status': [object, StatusResponse];
  'Maintenance/Alarm': [{ readonly action: 'GET' }, AlarmResponse];
  'Auth/Authenticate': [{ readonly name: string; readonly password: string }, { readonly token: string }];
}

type Fields = Readonly<
  Record<string, readonly [type: string, id: number] | readonly [string, number, 'repeated']>
>;

function message(described: Fields, oneof?: string): object {
  const fields: Record<string, object> = {};
  for (const [name, [type, id, rule]] of Object.entries(described))
    fields[name] = { type, id, ...(rule && { rule }) };
  // The unset fields of a oneof get no defaults when decoded.
  return { fields, ...(oneof && { oneofs: { [oneof]: { oneof: Object.keys(fields) } } }) };
}

function numbered(...names: readonly string[]): object {
  return { values: Object.fromEntries(names.map((name, number) => [name, number])) };
}

function service(name: string, ...calls: readonly string[]): object {
  const methods: Record<string, object> = {};
  for (const call of calls) {
    const isStream = call === 'Watch' || call === 'LeaseKeepAlive';
    const types = { requestType: `${call}Request`, responseType: `${call}Response` };
    methods[call] = { ...types, requestStream: isStream, responseStream: isStream };
  }
  return { [name]: { methods } };
}

/** A uint64 in etcd. The low 32 bits are enough to detect elections, and decode as a plain number. */
const raftTerm = ['uint32', 4] as const;
const header = ['ResponseHeader', 1] as const;

/** The schema as a protobufjs JSON descriptor. */
export const SCHEMA = {
  nested: {
    etcdserverpb: {
      nested: {
        SortOrder: numbered('NONE', 'ASCEND', 'DESCEND'),
        SortTarget: numbered('KEY', 'VERSION', 'CREATE'),
        CompareResult: numbered('EQUAL', 'GREATER', 'LESS'),
        CompareTarget: numbered('VERSION', 'CREATE', 'MOD', 'VALUE', 'LEASE'),
        FilterType: numbered('NOPUT', 'NODELETE'),
        AlarmAction: numbered('GET', 'ACTIVATE', 'DEACTIVATE'),
        AlarmType: numbered('NONE', 'NOSPACE', 'CORRUPT'),
        ResponseHeader: message({ revision: ['int64', 3], raftTerm }),
        // ResponseHeader again, for calls that need the member ID.
        MemberHeader: message({ memberId: ['uint64', 2], raftTerm }),
        KeyValue: message({
          key: ['string', 1],
          createRevision: ['int64', 2],
          modRevision: ['int64', 3],
          value: ['string', 5],
          lease: ['int64', 6],
        }),
        RangeRequest: message({
          key: ['string', 1],
          rangeEnd: ['string', 2],
          limit: ['int64', 3],
          revision: ['int64', 4],
          sortOrder: ['SortOrder', 5],
          sortTarget: ['SortTarget', 6],
          keysOnly: ['bool', 8],
          countOnly: ['bool', 9],
          maxCreateRevision: ['int64', 13],
        }),
        RangeResponse: message({
          header,
          kvs: ['KeyValue', 2, 'repeated'],
          more: ['bool', 3],
          count: ['int64', 4],
        }),
        PutRequest: message({
          key: ['string', 1],
          value: ['string', 2],
          lease: ['int64', 3],
          ignoreValue: ['bool', 5],
          ignoreLease: ['bool', 6],
        }),
        PutResponse: message({}),
        DeleteRangeRequest: message({ key: ['string', 1], rangeEnd: ['string', 2] }),
        DeleteRangeResponse: message({ deleted: ['int64', 2] }),
        RequestOp: message(
          {
            requestRange: ['RangeRequest', 1],
            requestPut: ['PutRequest', 2],
            requestDeleteRange: ['DeleteRangeRequest', 3],
          },
          'request',
        ),
        ResponseOp: message(
          {
            responseRange: ['RangeResponse', 1],
            responsePut: ['PutResponse', 2],
            responseDeleteRange: ['DeleteRangeResponse', 3],
          },
          'response',
        ),
        Compare: {
          ...message({
            result: ['CompareResult', 1],
            target: ['CompareTarget', 2],
            key: ['string', 3],
            createRevision: ['int64', 5],
            modRevision: ['int64', 6],
            value: ['string', 7],
            lease: ['int64', 8],
            rangeEnd: ['string', 64],
          }),
          oneofs: { targetUnion: { oneof: ['createRevision', 'modRevision', 'value', 'lease'] } },
        },
        TxnRequest: message({
          compare: ['Compare', 1, 'repeated'],
          success: ['RequestOp', 2, 'repeated'],
          failure: ['RequestOp', 3, 'repeated'],
        }),
        TxnResponse: message({ header, succeeded: ['bool', 2], responses: ['ResponseOp', 3, 'repeated'] }),
        WatchCreateRequest: message({
          key: ['string', 1],
          rangeEnd: ['string', 2],
          filters: ['FilterType', 5, 'repeated'],
          watchId: ['int64', 7],
        }),
        WatchCancelRequest: message({ watchId: ['int64', 1] }),
        WatchRequest: message(
          { createRequest: ['WatchCreateRequest', 1], cancelRequest: ['WatchCancelRequest', 2] },
          'requestUnion',
        ),
        Event: message({ kv: ['KeyValue', 2] }),
        WatchResponse: message({
          header,
          watchId: ['int64', 2],
          created: ['bool', 3],
          canceled: ['bool', 4],
          cancelReason: ['string', 6],
          events: ['Event', 11, 'repeated'],
        }),
        LeaseGrantRequest: message({ TTL: ['int64', 1] }),
        LeaseGrantResponse: message({ ID: ['int64', 2], TTL: ['int64', 3] }),
        LeaseRevokeRequest: message({ ID: ['int64', 1] }),
        LeaseRevokeResponse: message({}),
        LeaseKeepAliveRequest: message({ ID: ['int64', 1] }),
        LeaseKeepAliveResponse: message({ TTL: ['int64', 3] }),
        LeaseTimeToLiveRequest: message({ ID: ['int64', 1], keys: ['bool', 2] }),
        LeaseTimeToLiveResponse: message({ TTL: ['int64', 3], keys: ['string', 5, 'repeated'] }),
        MemberListRequest: message({}),
        Member: message({ isLearner: ['bool', 5] }),
        MemberListResponse: message({ members: ['Member', 2, 'repeated'] }),
        StatusRequest: message({}),
        StatusResponse: message({
          header: ['MemberHeader', 1],
          version: ['string', 2],
          leader: ['uint64', 4],
          dbSizeInUse: ['int64', 9],
          isLearner: ['bool', 10],
        }),
        AlarmRequest: message({ action: ['AlarmAction', 1] }),
        AlarmMember: message({ memberId: ['uint64', 1], alarm: ['AlarmType', 2] }),
        AlarmResponse: message({ alarms: ['AlarmMember', 2, 'repeated'] }),
        AuthenticateRequest: message({ name: ['string', 1], password: ['string', 2] }),
        AuthenticateResponse: message({ token: ['string', 2] }),
        ...service('KV', 'Txn', 'Range'),
        ...service('Watch', 'Watch'),
        ...service('Lease', 'LeaseGrant', 'LeaseRevoke', 'LeaseKeepAlive', 'LeaseTimeToLive'),
        ...service('Maintenance', 'Status', 'Alarm'),
        ...service('Cluster', 'MemberList'),
        ...service('Auth', 'Authenticate'),
      },
    },
  },
};
