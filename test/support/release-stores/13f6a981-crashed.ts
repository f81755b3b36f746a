// Contains files that commit 13f6a981 left on a simulated disk, as compressed tar archives in
// base64.

/** `RedoStage(1, 6)` after the rounds "first", "shared" and "later", and a power failure. */
export const redoArchive: string = [
  "H4sIAAAAAAAA/+2cCVQT1xrHh7I9cAERFfE9ZNFHcctMZhJEoQIPcGMroBzF6mMJiIoQQotbBQWVVVvWKqJULCCKUTzI",
  "U6CiVsQKFfWgFKh9yKIgLghK2V9ac3PaG0heljNpPfPj5Hxkbm5g/jPf9/8mc8HPO8ybtokVxgkLZXkH0RZsCfbdjMgZ",
  "FEWZBGH4a+QBx3dPMAaOEeYEhuOoIYrhKANHDFGEBD7lhHmH8n4VREbgnfuL4Acd/1CWX/ACmcX4I2KOP5NgMuHjTydQ",
  "6viTgdNyu6X2bnZYWvzFZmXLlcvB9rdnJ142Pvpotbjxa7zvrXmP2Urvtjf8zDap+PhBIYjWyCzEhvbu7OLQ3FFaEIvD",
  "8Q5gcWiC3Md4RSeA4M1V5T34byN4v9Fwz/Vf9LTFYclH/Nd/wN/+ASKMEv/B4Wz05p3bhu5ox4TF+VrHy16abiPChxyf",
  "+rnz94DNnzFw4H5ClMPtYRANkal/3IPg0MCAwK2cBdgk/s+ke84IWlS6Pm/CzJn9NG3CfSMsyo+vC/ctWXfTGERIFEwe",
  "onh2HuuuG2w1lUoUzPfzTdMPnL1/piRp++w+tOo6LIrWCZ9bXqkdpiBComCjiJKc1fTYOqZ27x3fbeXtup1fCJ0pGm30",
  "mv/6ZIAIiUKXhyjLvgm/6nv8WIFUotBHott82jMsLPQjS3aemsLhwqJUOKm5vFXZfwpESBT6KKLY9uedbIjqLHzSnpcR",
  "cdDFCxblgH+46Y+uh/aDCImCy0OUFNe8hsWuJlypRMGbEsI3ovNsFnZXT3hdYRrTC4syf9X8Pu+p0UUgQqLgo4jyLQff",
  "E1I8+OzRhZE3/dZBarAonSXBj5Q5d9eCCIlCyEOUwCmTltO64u5JJQrxfG/p5vyiLAcTdG1kHLu8BxbFsipT3cJu8BCI",
  "kCjEKKLUvCnsjr0zsCLi1b43A6nP/w2Lgufa7b5U/dk5ECFRGPIQxfNCyWfZuv1dUonCWK9dfbrNao9VY2l/8ZOJ6Sth",
  "UeJjTNZon1cvBBEShTGKKNW9a5K3fPGi2G3ZMteKObH2V3kbv1VDkHRQU+TkPukiRPmq8WGHcVGXnxX/9cr87cqIMAJR",
  "tniHsUJ55jOZ/fM41i6b6aF3NOw1OPbT3Pk7sJc/QXLzwV1sk6qmBgV31L1uM/ilvDwF1kRe5iNKk6PpNBOdArdd0miC",
  "uWqOXC9xddZg/tQa0PB3hx2wJpJ7Dx7fZ6DbUaLDKrGN25V6v3Ky0HkiJ+8RpUnUo4pJp34weyuNJnRjnU5Hw645rWWn",
  "GV/5TrnpBGsiufXga7M93djn5q6aVN9arzbfxBrWRF7WI0qTDXOnj+tSSumRRhPcGL9ek/xlYMeEcqN5E2uGomFNJHce",
  "PGdOVXh99OLxDzb/52B2pqMNrIm8nEeUJie2Zh1uzbKKlUYTwupi9+IdxzR2fM4ljgSOcFVgTSQ3HrzyjJOqyaBlAcs2",
  "9pvkpqJTsCbyMh6R9aRSMyfQ3ilfGk0Y+7xz67hWvySmNSh7xJ/+UAnWRHLfwWvP5rAqss1cy7S3p0Q4nnRC3hug6///",
  "xywRSRFz/Y/xvqDrf3OGOZO6/ieD367vHV2WgmRM5dy12qMVpQOejxUzL2+Lqn+1NEnW+XBViETGJk3P1SM/wvLOr3NU",
  "fjdHFBmDFh43v0ObrH5XKZAx5oJtHP/AUE4Yr1srbF6UkBNzIQuhoHg/EVX/BT6IyIa4z/8xJgbVfyZvBlX/yeC3+r3C",
  "2VEnPnZ+wD9mDIMaeCPtCPOlh7+TuHFtft284pI0+bDa/u+0+V3ahmdGn07X/VczaKGw3u9f2DnUskIRij8TY+c/Rlb/",
  "hzLp5nD/x8QIKv/JAO7fvlxo1nN+mqGmuP7NJteadX5Wg6as8yXp/5Lc8zKPBBx/KEn/d7z4amZvY3KfNP0f1j0Swli0",
  "7sEV5P1FVP6T5f90Ok75v4IA/v4AVX2TcdufDXJgV31cRfvWFj1x48D/d/YY3GbVDKwE/p/hWlDQeu2jLQL/x9k+Ry8r",
  "6w0J3R8U+tAWoSCPsfOfrlj/Z1D5Twawfx9kl1dohnlFivPv9ckRdUH4s0FZ50vi/4n6NlwjlZZPJPH/yOEPuY5XnnKk",
  "8X967D3nGzHGqjnkLzlAyEJU/ivU/82p/CcD4O/qmxwvIOUbbMCZrWrlNVV/6Y0qcePA//PPeiYON1zbCfx/hWbLs923",
  "1NcJ/P/x3Ln1Rn8zqhZaCiN0gxKhII+x8x8ny/9Hu//DRDEq/8kA9m+36JmNbiVte8X5t1uz5pI+zVxbWedL4v8fvzxW",
  "tP32mg2S+P+6cb1FuiGr2NL4P+7W7/Rk+4skC/JX1yEUFGQgqv4rsv/DqPX/pAD6u4Hmh2mne1z0QGVr2GOgxb0XPSBu",
  "HPR/q02r8la9vGcM+r+LURE/1A5NUxX0fwYnzo3EWWIpCMWfibHznyCr/0MJgkF9/qMg4P6NezXH2UHfZURc/6Zy5ac4",
  "z6pUbVnnS9L/nck3NQ3a9MpYkv7va2dnU+Tu4Hhp+j9CL9BrhgHXTPIz/q+DqPwnzf9ROnX/R0EAf09lrW5xS1h2CeTA",
  "9Rb2q5ulh1vFjQP/X/i1U/2Z9Noo4P91qsOl8/ZpnxT4f8gsLJFjx2QI/YELQqFAxs5/hmL9n8p/UhBavxEwnv39yJJG",
  "cf6tn/7CLOlSWb+s8yVa/zE+Ua/pUKSSROs/nrboJRAJNGn8nzHcnrjwsXKUFvL+Iir/yfL/0dZ/YtT/fyAF4O8xAWXR",
  "xfc/sQM5EHLeJ97jyFC5uHHg/7Ozcy4vryzfDfz/hvqUxlv1qmsE/h/0z/rnaTNMKhEKCgoKCgoKCgoKCkXxPytm4TsA",
  "UAAA",
].join("");

/**
 * `JournalStage(1)`, whose "group 1" has five durable entries. A last batch with 15 more is
 * written, but not synced.
 */
export const journalArchive: string = [
  "H4sIAAAAAAAA/+3Xa4hMUQDA8XPHeOx4r9WuD3Q/eG2ye+7ca9azyIz1aJOhJXldi43F7oxZlMXyQfJhQymb9QxFYVOb",
  "Z5k8phRflJBX2lgkCUnI4+xZZSfasttm9f99OKf539PcOZ3zZRa5MTc76i6JZcufrCz1WbQcKWXAcUyhvz5ptizL8vtN",
  "a5htOTmOZdvSlJY/JxAQphStoHRVzI0K2ex3JW+ujcibFMwNhSfMSDd9FZF4wmckPQ8Xh/LtfGd2cMTawl/7pl0v3M2f",
  "3DIBAAAAAAD+ec39/x8SQhipHh0NT8fCaHFpiek3LB3UbAjRkK1Gub14MP2Nv+iip7qXEMJjGGo45D2wsGZh3TqdPGo4",
  "+SERPfaw/KlO7dTwukPB+PCCeIZOXjX02/u5797ng2/r1F4Nl1Nq7VPPPeMzDSHaHcEf3T+73nvH+TRWHab3bw+zqmDm",
  "27knis5nqfai4R55jN+tFmmiyn/1WdbXc2fqj0t0UCtXXJw1NW36lhqdOqq0I37JDBytztGpk0rOYVlbfvzcIJ1SVKrs",
  "Oaf3+7LlW3TyqRTptm/lhoO1CZ0611+v2rPb+z/69lGnLirVPRhSdeHKjVE6dVUpo3zeav+H66N16la/g+KNh0ZeWZep",
  "U3eV+r+rOFxl312gUw+Vjn6tmTbx5sA6nXqqtOzW/IzJvv1vdUqtv5ep1yr7lKW80qmXSrunHnyZeTrxWKc0lb4sPVUd",
  "L8mTJaJ1Lu62AQWVJ9O3PlFH523y6L6l3QvuyR06XAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
  "AAAAAAAAAAAA8L9Y5Mbc7Ki7JJa1xo0tjq5wo0WipUkpA45jqvmH5FlK2y9Na5htOTmOZdvSlJYtpSNMKVpB6aqYG/3x",
  "U0QzJW+ujcibFMwNzcybkm76KiLxhM9o6EbSurFJPbyz8fNwcSjfzndmB0esLfy120XjIgVjIjWt9R4BAACa9B2x++HK",
  "AKAAAA==",
].join("");
