"""The table reader: CSV files and spreadsheets, with their dates, numbers and units."""
