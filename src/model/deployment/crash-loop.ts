/** A replica that exits again after this many restarts is in a crash loop. A single exit may be a transient error. */
export const crashLoopRestarts = 3;
