// Names the previous release, with which the rolling upgrade is tested and the costs are compared.

/** The last commit of 1.11.0. */
export const previousCommit = "a1602891";
