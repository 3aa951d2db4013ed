/** Code generated from tasks.proto by scripts/generate-grpc.ts. Do not edit. */
import type { GenFile, GenMessage, GenService } from "@bufbuild/protobuf/codegenv2";
import { fileDesc, messageDesc, serviceDesc } from "@bufbuild/protobuf/codegenv2";
import type { Any, EmptySchema } from "@bufbuild/protobuf/wkt";
import { file_google_protobuf_any, file_google_protobuf_empty } from "@bufbuild/protobuf/wkt";
import type { Message } from "@bufbuild/protobuf";

export const file_tasks: GenFile =
  /*@__PURE__*/
  fileDesc(
    "Cgt0YXNrcy5wcm90bxIcY29udGFpbmVyZC5zZXJ2aWNlcy50YXNrcy52MSIpCgZUYXJnZXQSEQoJY29udGFpbmVyGAEgASgJEgwKBGV4ZWMYAiABKAkilAEKB05ld1Rhc2sSEQoJY29udGFpbmVyGAEgASgJEjUKBHJvb3QYAyADKAsyJy5jb250YWluZXJkLnNlcnZpY2VzLnRhc2tzLnYxLlJvb3RNb3VudBINCgVzdGRpbhgEIAEoCRIOCgZzdGRvdXQYBSABKAkSDgoGc3RkZXJyGAYgASgJEhAKCHRlcm1pbmFsGAcgASgIIjoKCVJvb3RNb3VudBIMCgR0eXBlGAEgASgJEg4KBnNvdXJjZRgCIAEoCRIPCgdvcHRpb25zGAQgAygJIpIBCgdOZXdFeGVjEhEKCWNvbnRhaW5lchgBIAEoCRINCgVzdGRpbhgCIAEoCRIOCgZzdGRvdXQYAyABKAkSDgoGc3RkZXJyGAQgASgJEhAKCHRlcm1pbmFsGAUgASgIEiUKB3Byb2Nlc3MYBiABKAsyFC5nb29nbGUucHJvdG9idWYuQW55EgwKBGV4ZWMYByABKAkiOQoGU2lnbmFsEhEKCWNvbnRhaW5lchgBIAEoCRIMCgRleGVjGAIgASgJEg4KBnNpZ25hbBgDIAEoDSJICgZSZXNpemUSEQoJY29udGFpbmVyGAEgASgJEgwKBGV4ZWMYAiABKAkSDwoHY29sdW1ucxgDIAEoDRIMCgRyb3dzGAQgASgNIjwKCkVuZE9mSW5wdXQSEQoJY29udGFpbmVyGAEgASgJEgwKBGV4ZWMYAiABKAkSDQoFc3RkaW4YAyABKAgiFgoHQ3JlYXRlZBILCgNwaWQYAiABKA0iFgoHU3RhcnRlZBILCgNwaWQYASABKA0iFgoGRXhpdGVkEgwKBGNvZGUYASABKA0iRAoFRm91bmQSOwoHcHJvY2VzcxgBIAEoCzIqLmNvbnRhaW5lcmQuc2VydmljZXMudGFza3MudjEuUHJvY2Vzc1N0YXRlIh4KDFByb2Nlc3NTdGF0ZRIOCgZzdGF0dXMYBCABKA0ylwYKBVRhc2tzElYKBkNyZWF0ZRIlLmNvbnRhaW5lcmQuc2VydmljZXMudGFza3MudjEuTmV3VGFzaxolLmNvbnRhaW5lcmQuc2VydmljZXMudGFza3MudjEuQ3JlYXRlZBJFCgRFeGVjEiUuY29udGFpbmVyZC5zZXJ2aWNlcy50YXNrcy52MS5OZXdFeGVjGhYuZ29vZ2xlLnByb3RvYnVmLkVtcHR5ElQKBVN0YXJ0EiQuY29udGFpbmVyZC5zZXJ2aWNlcy50YXNrcy52MS5UYXJnZXQaJS5jb250YWluZXJkLnNlcnZpY2VzLnRhc2tzLnYxLlN0YXJ0ZWQSUAoDR2V0EiQuY29udGFpbmVyZC5zZXJ2aWNlcy50YXNrcy52MS5UYXJnZXQaIy5jb250YWluZXJkLnNlcnZpY2VzLnRhc2tzLnYxLkZvdW5kElIKBFdhaXQSJC5jb250YWluZXJkLnNlcnZpY2VzLnRhc2tzLnYxLlRhcmdldBokLmNvbnRhaW5lcmQuc2VydmljZXMudGFza3MudjEuRXhpdGVkEkQKBEtpbGwSJC5jb250YWluZXJkLnNlcnZpY2VzLnRhc2tzLnYxLlNpZ25hbBoWLmdvb2dsZS5wcm90b2J1Zi5FbXB0eRJJCglSZXNpemVQdHkSJC5jb250YWluZXJkLnNlcnZpY2VzLnRhc2tzLnYxLlJlc2l6ZRoWLmdvb2dsZS5wcm90b2J1Zi5FbXB0eRJLCgdDbG9zZUlPEiguY29udGFpbmVyZC5zZXJ2aWNlcy50YXNrcy52MS5FbmRPZklucHV0GhYuZ29vZ2xlLnByb3RvYnVmLkVtcHR5EkYKBkRlbGV0ZRIkLmNvbnRhaW5lcmQuc2VydmljZXMudGFza3MudjEuVGFyZ2V0GhYuZ29vZ2xlLnByb3RvYnVmLkVtcHR5Ek0KDURlbGV0ZVByb2Nlc3MSJC5jb250YWluZXJkLnNlcnZpY2VzLnRhc2tzLnYxLlRhcmdldBoWLmdvb2dsZS5wcm90b2J1Zi5FbXB0eWIGcHJvdG8z",
    [file_google_protobuf_any, file_google_protobuf_empty],
  );

export type Target = Message<"containerd.services.tasks.v1.Target"> & {
  container: string;
  exec: string;
};

export const TargetSchema: GenMessage<Target> = /*@__PURE__*/ messageDesc(file_tasks, 0);

export type NewTask = Message<"containerd.services.tasks.v1.NewTask"> & {
  container: string;
  root: RootMount[];
  stdin: string;
  stdout: string;
  stderr: string;
  terminal: boolean;
};

export const NewTaskSchema: GenMessage<NewTask> = /*@__PURE__*/ messageDesc(file_tasks, 1);

export type RootMount = Message<"containerd.services.tasks.v1.RootMount"> & {
  type: string;
  source: string;
  options: string[];
};

export const RootMountSchema: GenMessage<RootMount> = /*@__PURE__*/ messageDesc(file_tasks, 2);

export type NewExec = Message<"containerd.services.tasks.v1.NewExec"> & {
  container: string;
  stdin: string;
  stdout: string;
  stderr: string;
  terminal: boolean;
  process?: Any | undefined;
  exec: string;
};

export const NewExecSchema: GenMessage<NewExec> = /*@__PURE__*/ messageDesc(file_tasks, 3);

export type Signal = Message<"containerd.services.tasks.v1.Signal"> & {
  container: string;
  exec: string;
  signal: number;
};

export const SignalSchema: GenMessage<Signal> = /*@__PURE__*/ messageDesc(file_tasks, 4);

export type Resize = Message<"containerd.services.tasks.v1.Resize"> & {
  container: string;
  exec: string;
  columns: number;
  rows: number;
};

export const ResizeSchema: GenMessage<Resize> = /*@__PURE__*/ messageDesc(file_tasks, 5);

export type EndOfInput = Message<"containerd.services.tasks.v1.EndOfInput"> & {
  container: string;
  exec: string;
  stdin: boolean;
};

export const EndOfInputSchema: GenMessage<EndOfInput> = /*@__PURE__*/ messageDesc(file_tasks, 6);

export type Created = Message<"containerd.services.tasks.v1.Created"> & {
  pid: number;
};

export const CreatedSchema: GenMessage<Created> = /*@__PURE__*/ messageDesc(file_tasks, 7);

export type Started = Message<"containerd.services.tasks.v1.Started"> & {
  pid: number;
};

export const StartedSchema: GenMessage<Started> = /*@__PURE__*/ messageDesc(file_tasks, 8);

export type Exited = Message<"containerd.services.tasks.v1.Exited"> & {
  code: number;
};

export const ExitedSchema: GenMessage<Exited> = /*@__PURE__*/ messageDesc(file_tasks, 9);

export type Found = Message<"containerd.services.tasks.v1.Found"> & {
  process?: ProcessState | undefined;
};

export const FoundSchema: GenMessage<Found> = /*@__PURE__*/ messageDesc(file_tasks, 10);

export type ProcessState = Message<"containerd.services.tasks.v1.ProcessState"> & {
  status: number;
};

export const ProcessStateSchema: GenMessage<ProcessState> = /*@__PURE__*/ messageDesc(file_tasks, 11);

export const Tasks: GenService<{
  create: {
    methodKind: "unary";
    input: typeof NewTaskSchema;
    output: typeof CreatedSchema;
  };
  exec: {
    methodKind: "unary";
    input: typeof NewExecSchema;
    output: typeof EmptySchema;
  };
  start: {
    methodKind: "unary";
    input: typeof TargetSchema;
    output: typeof StartedSchema;
  };
  get: {
    methodKind: "unary";
    input: typeof TargetSchema;
    output: typeof FoundSchema;
  };
  wait: {
    methodKind: "unary";
    input: typeof TargetSchema;
    output: typeof ExitedSchema;
  };
  kill: {
    methodKind: "unary";
    input: typeof SignalSchema;
    output: typeof EmptySchema;
  };
  resizePty: {
    methodKind: "unary";
    input: typeof ResizeSchema;
    output: typeof EmptySchema;
  };
  closeIO: {
    methodKind: "unary";
    input: typeof EndOfInputSchema;
    output: typeof EmptySchema;
  };
  delete: {
    methodKind: "unary";
    input: typeof TargetSchema;
    output: typeof EmptySchema;
  };
  deleteProcess: {
    methodKind: "unary";
    input: typeof TargetSchema;
    output: typeof EmptySchema;
  };
}> = /*@__PURE__*/ serviceDesc(file_tasks, 0);
