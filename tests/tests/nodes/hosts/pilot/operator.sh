# Saves what check.py needs from the operator.
fieldmark members --json >members.json
fieldmark leaderboard fraud-2027 --json >board.json
fieldmark leaderboard fraud-live-in-use --trend --json >trend.json
fieldmark campaign show fraud-joint --json >campaign.json
fieldmark verify public/fraud-2027/board.proof --json >verify.json
