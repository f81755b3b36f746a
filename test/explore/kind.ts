// Defines a kind of seeded run, such as one simulation or one fuzzer.

export interface Kind {
  readonly name: string;
  /** This kind's share of the time, relative to the others. */
  readonly share: number;
  /** Throws if the seed fails. */
  run(seed: number): Promise<unknown> | unknown;
  /** The command that repeats a seed, if there is a better one than exploring only that seed. */
  command?(seed: number): string;
  /** For a kind that runs one test file per seed, the number of files. */
  readonly files?: number;
}
