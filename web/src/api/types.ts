/* The types of the JSON API. web/generated/types.ts is generated from proto/ by the build and by the lint check. */
export type * from '../../generated/types';
export type {
  GetCallerResponse as Caller,
  GetClusterStatusResponse as ClusterStatus,
  GetJobLogsResponse as LogPart,
} from '../../generated/types';
