"""The code that all other folders share: requests, errors, the rules of the API and its transport."""
