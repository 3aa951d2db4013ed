/** The requests with which a promise's node reads and changes the Raft log's records of its slot's storage. */
import type { CopiesRequest, CopiesResponse } from "./replication.ts";

/** Every request must be idempotent, because a caller that gets no response sends it again. */
export type StorageRequest = CopiesRequest;

export type StorageResponse = CopiesResponse;
